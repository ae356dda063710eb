//! Converts HTTP writes to the modelled server's typed requests.

use serde::Deserialize;
use serde_json::{Value, json};
use sluice::api::claim::SlotClaimSpec;
use sluice::controller::translate;
use sluice::controller::transport::{Address, Failure, Kind, PatchOperation, Subresource};
use sluice::election;
use sluice::ledger::{ChildWrite, Guard, LimitKey, StatusWrite};

use super::ApiRequest;
use super::read::family_of;
use crate::server::{Call, Server, Writer, patch};

impl Server {
    /// Applies a write, and returns the object's latest version.
    pub(super) fn write(&mut self, by: Writer, request: &ApiRequest) -> Result<String, Failure> {
        let body = &request.body;
        let name = body["metadata"]["name"].as_str().unwrap_or(&request.name);
        let address = |kind| Address {
            kind,
            namespace: Some(request.namespace.as_str().into()),
            name: name.into(),
        };
        let part = if request.is_status {
            Subresource::Status
        } else {
            Subresource::Main
        };

        match (request.verb(), request.plural.as_str()) {
            ("POST", "slotclaims") => {
                let spec: SlotClaimSpec = parse(&body["spec"])?;
                let mut claim =
                    self.new_claim(&request.namespace.as_str().into(), &name.into(), &spec)?;
                claim.labels = parse(&body["metadata"]["labels"])?;
                self.put_claim(by, claim);
            }
            ("PATCH", "slotclaims") => {
                self.patch_claim(by, &address(Kind::Claim), part, &self.operations(request)?)?;
            }
            ("DELETE", "slotclaims") => {
                let stored = self.manifest(request, name)?;
                check_preconditions(&body["preconditions"], &stored)?;
                self.remove_claim(by, &parse::<&str>(&stored["metadata"]["uid"])?.into());
                return Ok(stored.to_string());
            }
            ("PATCH", "pods") => {
                // The removal of a finalizer can remove the pod.
                let stored = self.body(request, name)?;
                self.serve(
                    0,
                    &Call::Patch(address(Kind::Pod), part, self.operations(request)?),
                )?;
                return Ok(self.body(request, name).unwrap_or(stored));
            }
            ("PATCH", "jobs") => self.put_job(by, self.patched(request)?),
            ("POST" | "PUT", "leases") => {
                let base = election::read(body.clone()).ok().map(|lease| lease.version);
                let mut versioned = body.clone();
                versioned["metadata"]["resourceVersion"] = json!("0");
                let lease = election::read(versioned).map_err(invalid)?;
                self.serve(0, &Call::PutLease(base, lease.record))?;
            }
            (verb, plural) => match request.limit_key(name) {
                Some(key) if request.is_status => self.write_status_of(key, request)?,
                Some(key) if verb == "POST" => self.create_limit_from(key, body)?,
                _ => crate::bug(&format!("{verb} {plural} is not modelled")),
            },
        }
        self.body(request, name)
    }

    fn create_limit_from(&mut self, limit: LimitKey, body: &Value) -> Result<(), Failure> {
        let object = translate::limit(limit.kind, parse(body)?);
        let spec = object.spec.read().cloned().ok_or(invalid("spec"))?;
        if let Some(family) = family_of(&object) {
            let write = ChildWrite::Create {
                limit,
                family,
                spec,
            };
            self.serve(0, &Call::Child(Box::new(write)))?;
        } else if !self.create_limit(&limit, spec) {
            return Err(Failure::Conflict(limit.to_string()));
        }
        Ok(())
    }

    fn write_status_of(&mut self, limit: LimitKey, request: &ApiRequest) -> Result<(), Failure> {
        let manifest = match request.verb() {
            "PUT" => parse(&request.body)?,
            _ => parse(&self.patched(request)?)?,
        };
        let object = translate::limit(limit.kind, manifest);
        let status = object.status.read().cloned().ok_or(invalid("status"))?;
        let write = StatusWrite {
            limit,
            uid: object.uid,
            guard: Guard::Version(object.version),
            batch: status.batch.clone().ok_or(invalid("batch"))?,
            status,
        };
        self.serve(0, &Call::Status(Box::new(write))).map(drop)
    }

    fn patched(&self, request: &ApiRequest) -> Result<Value, Failure> {
        let mut object = self.manifest(request, &request.name)?;
        patch::apply(&mut object, &self.operations(request)?).map_err(invalid)?;
        Ok(object)
    }

    /// Converts a JSON patch or a merge patch.
    fn operations(&self, request: &ApiRequest) -> Result<Vec<PatchOperation>, Failure> {
        let Some(written) = request.body.as_array() else {
            let mut object = self.manifest(request, &request.name)?;
            check_preconditions(&request.body["metadata"], &object)?;
            json_patch::merge(&mut object, &request.body);
            let set = |field| PatchOperation::Add {
                path: format!("/{field}"),
                value: object[field].take(),
            };
            return Ok(["metadata", "spec"].map(set).into());
        };

        let mut operations = Vec::new();
        for operation in written {
            let path: String = parse(&operation["path"])?;
            let value = operation["value"].clone();
            match parse(&operation["op"])? {
                "test" => operations.push(PatchOperation::Test { path, value }),
                "add" => operations.push(PatchOperation::Add { path, value }),
                "remove" => operations.push(PatchOperation::Remove { path }),
                "replace" => {
                    operations.push(PatchOperation::Remove { path: path.clone() });
                    operations.push(PatchOperation::Add { path, value });
                }
                other => return Err(invalid(other)),
            }
        }
        Ok(operations)
    }
}

fn check_preconditions(expected: &Value, stored: &Value) -> Result<(), Failure> {
    for field in ["uid", "resourceVersion"] {
        if !expected[field].is_null() && expected[field] != stored["metadata"][field] {
            return Err(Failure::Conflict(format!("the {field} has changed")));
        }
    }
    Ok(())
}

fn parse<'a, T: Deserialize<'a>>(value: &'a Value) -> Result<T, Failure> {
    T::deserialize(value).map_err(invalid)
}

fn invalid(cause: impl ToString) -> Failure {
    Failure::Invalid(cause.to_string())
}
