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
    Amount, Ask, End, HolderKind, LimitKey, LimitKind, Name, RequestText, RequestView,
    ReusePurpose, Wants,
};
use crate::limit::Limit;
use crate::messages::Cause;
use crate::queue::{Context, Shape, service_of};

/// The inputs of resolution: the annotations and the labels.
pub(super) type Source = (Arc<RequestText>, Arc<BTreeMap<Name, Name>>);

/// The result of resolving a request.
#[derive(Debug)]
pub(crate) struct Resolved {
    /// The shape, or the reason it cannot be determined.
    pub(super) shape: Result<Shape, Cause>,
    /// If `shape` is an error, the demand on the limits that could be resolved.
    rest: BTreeMap<LimitKey, Amount>,
    /// The worker labels used, with their values.
    labels: Vec<(Name, Option<Name>)>,
    /// Limits whose creation, deletion or conversion to a family changes the result.
    pub(super) named: BTreeSet<LimitKey>,
    /// The derived limits that must exist, as pairs of family and worker.
    workers: Vec<(LimitKey, Name)>,
}

/// The shape, the referenced limits, and the required workers with their families.
type Parts = (
    Result<Shape, Cause>,
    BTreeSet<LimitKey>,
    Vec<(LimitKey, Name)>,
);

impl Resolved {
    /// Returns the demand on each limit that could be resolved. A running pod counts in those
    /// limits even if another could not be resolved.
    pub(super) fn into_demand(self) -> BTreeMap<LimitKey, Amount> {
        self.shape.map_or(self.rest, |shape| shape.demand)
    }

    /// Returns the parts that the ledger needs.
    pub(crate) fn into_parts(self) -> Parts {
        (self.shape, self.named, self.workers)
    }
}

impl Request {
    /// Resolves the request again if it is waiting and its inputs have changed.
    pub(crate) fn resolve_anew(&mut self, context: &Context) -> Option<Resolved> {
        if !self.is_waiting() || self.end_seen() == End::Confirmed {
            return None;
        }
        let (text, labels) = (&self.view.text, &self.view.labels);
        let known = self.resolved_from.as_ref();
        if known.is_some_and(|known| known.0 == *text && known.1 == *labels) {
            return None;
        }
        self.resolved_from = Some((Arc::clone(text), Arc::clone(labels)));
        let mut resolved = resolve(&self.view, context);
        self.worker_labels = std::mem::take(&mut resolved.labels);
        if let Ok(shape) = &mut resolved.shape {
            let copies = self.copies_to_ask_for(shape, context);
            shape.is_for_several = copies > 1;
            for amount in shape.demand.values_mut() {
                *amount = amount.times(copies);
            }
        }
        Some(resolved)
    }

    /// Invalidates the resolution, because a referenced limit has changed.
    pub(crate) fn forget_resolution(&mut self) {
        self.resolved_from = None;
    }
}

/// Resolves a request against the current limits.
pub(super) fn resolve(view: &RequestView, context: &Context) -> Resolved {
    let mut resolved = Resolved {
        shape: Err(Cause::RequestDeleting),
        rest: BTreeMap::new(),
        labels: Vec::new(),
        named: BTreeSet::new(),
        workers: Vec::new(),
    };
    resolved.shape = match &view.ask {
        Ask::Bad(why) => Err(Cause::BadAnnotation(Arc::clone(why))),
        Ask::Wants(_) if view.attempt.is_none() => Err(Cause::BadAnnotation(
            "invalid sluice.dev/attempt: expected a number or timed-out".into(),
        )),
        Ask::Wants(wants) => resolved.demand(view, wants, context),
    };
    resolved
}

impl Resolved {
    fn demand(
        &mut self,
        view: &RequestView,
        wants: &Wants,
        context: &Context,
    ) -> Result<Shape, Cause> {
        let mut demand: BTreeMap<LimitKey, Amount> = BTreeMap::new();
        let mut trouble = None;
        for mention in wants.mentions.iter() {
            let named = context.limits.own_key(&mention.limit);
            self.named.insert(named.clone());
            let key = match self.serving(view, &named, context) {
                Ok(key) => key,
                Err(cause) => {
                    trouble.get_or_insert(cause);
                    continue;
                }
            };
            if key != named {
                self.named.insert(key.clone());
            }
            let known = demand.get(&key).copied();
            let merged = known.map_or(Some(mention.amount), |it| it.merge(mention.amount));
            if let Some(amount) = merged {
                demand.insert(key, amount);
            } else if known.is_some_and(Amount::is_rate) != mention.amount.is_rate() {
                let why = format!("{key} is requested both for slots and for a rate");
                trouble.get_or_insert(Cause::BadAnnotation(why.into()));
            } else {
                trouble.get_or_insert(Cause::ExceedsLimit(key));
            }
        }
        match trouble {
            Some(cause) => {
                self.rest = demand;
                Err(cause)
            }
            None => Ok(Shape {
                namespace: view.namespace.clone(),
                ignore_missing: wants.ignore_missing,
                demand,
                program: view.reuse().map(|reuse| reuse.program.clone()),
                is_part_of_rate: view
                    .reuse()
                    .is_some_and(|reuse| reuse.purpose == ReusePurpose::Rate),
                is_for_several: false,
                service: Some(view)
                    .filter(|it| it.kind() == HolderKind::Pod)
                    .and_then(service_of),
            }),
        }
    }

    /// Returns the limit that serves a reference to the given limit.
    fn serving(
        &mut self,
        view: &RequestView,
        named: &LimitKey,
        context: &Context,
    ) -> Result<LimitKey, Cause> {
        if !context.serves(named, &view.namespace) {
            return Err(Cause::Forbidden(named.clone()));
        }
        if named.kind == LimitKind::Lock {
            return Ok(named.clone());
        }
        let spec = context.limits.get(named).and_then(Limit::spec);
        if let Some(family) = spec.and_then(|spec| spec.family.as_ref()) {
            let value = view.labels.get(&family.label).cloned();
            let worker = worker_of(named, &family.label, value.as_ref());
            self.labels.push((family.label.clone(), value));
            return self.of_worker(named, worker?, context);
        }
        if spec.is_none()
            && let Some((parent, worker)) = named.parent()
        {
            self.named.insert(parent.clone());
            if context.limits.family(&parent).is_some() {
                if !context.serves(&parent, &view.namespace) {
                    return Err(Cause::Forbidden(parent));
                }
                return self.of_worker(&parent, worker, context);
            }
        }
        Ok(named.clone())
    }

    fn of_worker(
        &mut self,
        family: &LimitKey,
        worker: Name,
        context: &Context,
    ) -> Result<LimitKey, Cause> {
        let key = family.child(&worker);
        self.named.insert(key.clone());
        self.workers.push((family.clone(), worker));
        let is_other = context.limits.existing(&key).is_some()
            && !context.limits.may_be_worker_of(&key, family);
        if is_other {
            return Err(Cause::NameTaken(key));
        }
        Ok(key)
    }
}

pub(super) fn worker_of(
    family: &LimitKey,
    label: &Name,
    value: Option<&Name>,
) -> Result<Name, Cause> {
    let unknown = |why: &str| Cause::WorkerUnknown(family.clone(), label.clone(), why.into());
    let Some(value) = value else {
        return Err(unknown("is missing"));
    };
    if !is_segment(value.as_str()) {
        return Err(unknown(&format!(
            "has the value {value:?}, which is not valid in a key: expected lowercase letters and digits, separated by a single '-' or '.'"
        )));
    }
    let length = family.child(value).name.as_str().len();
    if length > OBJECT_NAME_BYTES_MAX {
        return Err(unknown(&format!(
            "has the value {value:?}, which would make the name of the worker's limit {length} characters long; the maximum is {OBJECT_NAME_BYTES_MAX}"
        )));
    }
    Ok(value.clone())
}

/// Returns `true` if `text` is a valid key segment: `[a-z0-9]+([-.][a-z0-9]+)*`.
fn is_segment(text: &str) -> bool {
    let word = |part: &str| {
        !part.is_empty()
            && part
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    text.split(['-', '.']).all(word)
}

#[cfg(test)]
mod tests {
    use super::is_segment;

    #[test]
    fn segments() {
        for good in ["a", "worker-1", "10.0.0.1", "x.y-z"] {
            assert!(is_segment(good), "{good}");
        }
        for bad in [
            "", "A", "a_b", "-a", "a-", "a--b", "a..b", "a.-b", "a/b", "é",
        ] {
            assert!(!is_segment(bad), "{bad}");
        }
    }
}
