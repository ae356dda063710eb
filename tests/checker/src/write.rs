//! The checker's input: a new version of one object, parsed from the API server's stored JSON or
//! built from plain values by tests that have no JSON.

use serde_json::Value;

use super::claim::Claim;
use super::job::as_pod;
use super::limit::Limit;
use super::pod::{Pod, is_out_of_service};
use super::version::{Kind, ObjectRef};

/// An object after a write; `None` if the write deleted it.
#[derive(Clone, Debug)]
pub enum Write {
    /// A limit or lock.
    Limit(Option<Limit>),
    /// A pod, or a whole Job.
    Pod(Option<Pod>),
    /// A claim.
    Claim(Option<Claim>),
    /// Whether anything may run on this node.
    Node(bool),
}

impl Write {
    /// Reads the object as the API server stores it.
    #[must_use]
    pub fn read(object_ref: &ObjectRef, object: Option<&Value>) -> Self {
        let namespace = &object_ref.namespace;
        let name = &object_ref.name;
        match object_ref.kind {
            kind @ (Kind::Limit | Kind::Lock) => {
                Self::Limit(object.map(|it| Limit::read(kind, it)))
            }
            Kind::Pod => Self::Pod(object.map(|it| Pod::read(namespace, name, it))),
            Kind::Job => Self::Pod(object.map(|it| Pod::read(namespace, name, &as_pod(it)))),
            Kind::Claim => Self::Claim(object.map(|it| Claim::read(namespace, name, it))),
            Kind::Node => Self::Node(object.is_some_and(|it| !is_out_of_service(it))),
        }
    }
}
