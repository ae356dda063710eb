//! Resolves the limits that a request references to the amounts that it takes. A family resolves to
//! a worker's limit, and multiple mentions of one limit are merged.
//!
//! Resolution has no side effects. It is repeated whenever the request's annotations, its labels or
//! the referenced objects change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Request;
use crate::data::bounds::OBJECT_NAME_BYTES_MAX;
use crate::data::{
    Amount, End, FamilySpec, HolderKind, InvalidRequest, Labels, LimitKey, LimitKind, LimitSpec,
    Name, ParsedRequest, RequestText, RequestView, ReusePurpose,
};
use crate::limit::Limit;
use crate::messages::Cause;
use crate::queue::{Context, Shape, template_of, workload_of};

/// The inputs of resolution.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ResolveInput {
    text: Arc<RequestText>,
    labels: Arc<Labels>,
}

/// The result of resolving a request.
#[derive(Debug)]
pub(crate) struct Resolved {
    /// The shape, or the reason it cannot be determined.
    pub(super) shape: Result<Shape, Cause>,
    /// If `shape` is an error, the demand on the limits that could be resolved.
    partial_demand: BTreeMap<LimitKey, Amount>,
    /// The worker labels used, with their values.
    labels: Vec<(Name, Option<Name>)>,
    /// Limits whose creation, deletion or conversion to a family changes the result.
    pub(super) referenced: BTreeSet<LimitKey>,
}

impl Resolved {
    /// Returns the demand on each limit that could be resolved. A running pod counts in those
    /// limits even if another could not be resolved.
    pub(super) fn into_demand(self) -> BTreeMap<LimitKey, Amount> {
        self.shape.map_or(self.partial_demand, |shape| shape.demand)
    }

    /// Returns the shape and the referenced limits.
    pub(crate) fn into_parts(self) -> (Result<Shape, Cause>, BTreeSet<LimitKey>) {
        (self.shape, self.referenced)
    }
}

impl Request {
    /// Resolves the request again if it is waiting and its inputs have changed.
    pub(crate) fn re_resolve(&mut self, context: &Context) -> Option<Resolved> {
        if !self.is_waiting() || self.termination() == End::Confirmed {
            return None;
        }
        let text = &self.view.text;
        let labels = &self.view.labels;
        let is_resolved = self
            .resolved_from
            .as_ref()
            .is_some_and(|known| known.text == *text && known.labels == *labels);
        if is_resolved && !self.has_outdated_size(context) {
            return None;
        }

        self.resolved_from = Some(ResolveInput {
            text: Arc::clone(text),
            labels: Arc::clone(labels),
        });
        let mut resolved = resolve(&self.view, context);
        self.worker_labels = std::mem::take(&mut resolved.labels);
        if let Ok(shape) = &mut resolved.shape {
            self.size_take(shape, context);
            let copies = self.copies_to_request(shape, context);
            shape.has_extra_copies = copies > 1;
            for amount in shape.demand.values_mut() {
                *amount = amount.times(copies);
            }
        }
        Some(resolved)
    }

    /// Invalidates the resolution, because a referenced limit has changed.
    pub(crate) fn invalidate_resolution(&mut self) {
        self.resolved_from = None;
    }
}

/// Resolves a request against the current limits.
pub(super) fn resolve(view: &RequestView, context: &Context) -> Resolved {
    let mut resolver = Resolver::default();
    let shape = match &view.parsed {
        Ok(wants) if view.attempt.is_some() => resolver.resolve_shape(view, wants, context),
        Ok(_) => Err(Cause::BadAnnotation(
            "invalid sluice.dev/attempt: expected a number or timed-out".into(),
        )),
        Err(InvalidRequest(message)) => Err(Cause::BadAnnotation(Arc::clone(message))),
    };
    Resolved {
        shape,
        partial_demand: resolver.partial_demand,
        labels: resolver.labels,
        referenced: resolver.referenced,
    }
}

/// The parts of [`Resolved`] that accumulate while the shape is determined, even if that fails.
#[derive(Default)]
struct Resolver {
    partial_demand: BTreeMap<LimitKey, Amount>,
    labels: Vec<(Name, Option<Name>)>,
    referenced: BTreeSet<LimitKey>,
}

/// The kind of object that a request's key refers to.
enum Target<'a> {
    /// An existing limit, or a missing one that is no worker of a family. It serves the request itself.
    Plain,
    Lock,
    /// A family, in which the request's label selects the worker.
    Family(&'a FamilySpec),
    /// A worker that the key names, and whose limit does not exist yet.
    NamedWorker {
        family: LimitKey,
    },
}

impl<'a> Target<'a> {
    /// Classifies `key`. `parent` is its family and worker, if it may be a worker's key.
    fn of(
        key: &LimitKey,
        spec: Option<&'a LimitSpec>,
        parent: Option<(LimitKey, Name)>,
        context: &Context,
    ) -> Self {
        if key.kind == LimitKind::Lock {
            return Self::Lock;
        }
        match (spec, parent) {
            (Some(spec), _) => spec.family.as_ref().map_or(Self::Plain, Self::Family),
            (None, Some((family, _))) if context.limits.family(&family).is_some() => {
                Self::NamedWorker { family }
            }
            (None, _) => Self::Plain,
        }
    }
}

impl Resolver {
    /// Resolves every mention, and returns the shape or the first error.
    fn resolve_shape(
        &mut self,
        view: &RequestView,
        wants: &ParsedRequest,
        context: &Context,
    ) -> Result<Shape, Cause> {
        let mut demand: BTreeMap<LimitKey, Amount> = BTreeMap::new();
        let mut error = None;
        for mention in wants.mentions.iter() {
            let referenced = context.limits.intern_key(&mention.limit);
            self.referenced.insert(referenced.clone());
            let key = match self.resolve_reference(view, &referenced, context) {
                Ok(key) => key,
                Err(cause) => {
                    error.get_or_insert(cause);
                    continue;
                }
            };
            if key != referenced {
                self.referenced.insert(key.clone());
            }

            let known = demand.get(&key).copied();
            let merged = known.map_or(Some(mention.amount), |known| known.merge(mention.amount));
            if let Some(amount) = merged {
                demand.insert(key, amount);
            } else if known.is_some_and(Amount::is_rate) != mention.amount.is_rate() {
                let message = format!("{key} is requested both for slots and for a rate");
                error.get_or_insert(Cause::BadAnnotation(message.into()));
            } else {
                error.get_or_insert(Cause::ExceedsLimit(key));
            }
        }

        let is_startup = |key| context.limits.get(key).is_some_and(Limit::is_startup_limit);
        let template = match template_of(view) {
            Some(template) if demand.keys().any(is_startup) => Some(template),
            _ => None,
        };
        match error {
            Some(cause) => {
                self.partial_demand = demand;
                Err(cause)
            }
            None => Ok(Shape {
                namespace: view.namespace.clone(),
                ignore_missing: wants.ignore_missing,
                demand,
                client: view.reuse().map(|reuse| reuse.program.clone()),
                is_allotment: view
                    .reuse()
                    .is_some_and(|reuse| reuse.purpose == ReusePurpose::Rate),
                has_extra_copies: false,
                workload: Some(view)
                    .filter(|view| view.kind() == HolderKind::Pod)
                    .and_then(workload_of),
                template: template.map(Name::from),
            }),
        }
    }

    /// Returns the limit that serves a reference, which for a family is a worker's. Records the limits
    /// and labels on which that depends.
    fn resolve_reference(
        &mut self,
        view: &RequestView,
        referenced: &LimitKey,
        context: &Context,
    ) -> Result<LimitKey, Cause> {
        let limit = context.limits.requestable(referenced);
        let spec = limit.and_then(Limit::spec);

        // The key may be a worker's, so the creation or deletion of its family can change the result.
        let parent = if spec.is_none() || limit.is_some_and(Limit::is_worker_limit) {
            referenced.parent()
        } else {
            None
        };
        if referenced.kind == LimitKind::Limit {
            let family = parent.as_ref().map(|(family, _)| family);
            self.referenced
                .extend(family.map(|family| context.limits.intern_key(family)));
        }

        if limit.is_some() && !context.serves(referenced, &view.namespace) {
            return Err(Cause::Forbidden(referenced.clone()));
        }
        match Target::of(referenced, spec, parent, context) {
            Target::Plain | Target::Lock => Ok(referenced.clone()),
            Target::Family(family) => {
                let key = self.resolve_by_label(view, referenced, &family.label, context);
                // A `Disabled` family blocks nobody, so it lets a request without a worker through itself.
                if key.is_err() && limit.is_some_and(Limit::is_disabled) {
                    return Ok(referenced.clone());
                }
                key
            }
            Target::NamedWorker { family } => {
                if !context.serves(&family, &view.namespace) {
                    return Err(Cause::Forbidden(family));
                }
                self.resolve_worker(&family, referenced.clone(), context)
            }
        }
    }

    /// Returns the limit of the worker that the request's `label` selects, and records that label.
    fn resolve_by_label(
        &mut self,
        view: &RequestView,
        family: &LimitKey,
        label: &Name,
        context: &Context,
    ) -> Result<LimitKey, Cause> {
        let value = view.labels.get(label.as_str());
        self.labels.push((label.clone(), value.map(Name::from)));

        let worker = worker_of(family, label, view)?;
        let mut key = family.child(&worker);
        if let Some(name) = value.filter(|name| *name != worker.as_str()) {
            key = key.with_alias(&format!("{}:{name}", family.text()));
        }
        self.resolve_worker(family, key, context)
    }

    fn resolve_worker(
        &mut self,
        family: &LimitKey,
        key: LimitKey,
        context: &Context,
    ) -> Result<LimitKey, Cause> {
        self.referenced.insert(key.clone());
        if context.limits.is_name_taken(&key, family) {
            return Err(Cause::NameTaken(key));
        }
        Ok(key)
    }
}

/// Returns the key segment of the worker that a request selects with `label`.
pub(super) fn worker_of(
    family: &LimitKey,
    label: &Name,
    view: &RequestView,
) -> Result<Name, Cause> {
    let unknown =
        |message: &str| Cause::WorkerUnknown(family.clone(), label.clone(), message.into());
    let Some((value, worker)) = view
        .labels
        .get(label.as_str())
        .zip(view.worker(label.as_str()))
    else {
        return Err(unknown("is missing"));
    };

    // An empty value usually comes from an unset variable, so unrelated pods would share a limit.
    if value.is_empty() {
        return Err(unknown("is empty"));
    }

    let worker = Name::from(worker);
    let length = family.child(&worker).name.as_str().len();
    if length > OBJECT_NAME_BYTES_MAX {
        return Err(unknown(&format!(
            "has the value {value:?}, which would make the name of the worker's limit {length} \
             characters long; the maximum is {OBJECT_NAME_BYTES_MAX}"
        )));
    }
    Ok(worker)
}
