//! Namespace selectors, modelled on the Gateway API's `allowedRoutes`.
//!
//! A namespace whose labels are unknown matches no selector.

use std::collections::{BTreeMap, BTreeSet};

use super::ids::Name;

/// A namespace selector: the namespaces that a limit serves. Always includes the limit's own
/// namespace.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Admits {
    /// Only the limit's own namespace.
    Same,
    /// All namespaces.
    All,
    /// Namespaces whose labels satisfy every requirement.
    Selector(Vec<Requirement>),
}

/// One requirement on a namespace's labels.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Requirement {
    /// The label key.
    pub label: Name,
    /// The condition on the label.
    pub operator: Operator,
}

/// A label selector operator.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Operator {
    /// The label has one of these values.
    In(BTreeSet<Name>),
    /// The label is absent or has none of these values.
    NotIn(BTreeSet<Name>),
    /// The label is present.
    Exists,
    /// The label is absent.
    DoesNotExist,
}

/// Labels by namespace.
pub(crate) type NamespaceLabels = BTreeMap<Name, BTreeMap<Name, Name>>;

impl Admits {
    /// Returns `true` if a limit in namespace `own` serves a request in namespace `from`.
    pub fn admits(&self, own: &Name, from: &Name, labels: &NamespaceLabels) -> bool {
        if own == from {
            return true;
        }

        match self {
            Self::Same => false,
            Self::All => true,
            Self::Selector(requirements) => {
                let Some(labels) = labels.get(from) else {
                    return false;
                };
                requirements
                    .iter()
                    .all(|requirement| requirement.matches(labels))
            }
        }
    }
}

impl Requirement {
    fn matches(&self, labels: &BTreeMap<Name, Name>) -> bool {
        let value = labels.get(&self.label);
        match &self.operator {
            Operator::In(values) => value.is_some_and(|value| values.contains(value)),
            Operator::NotIn(values) => value.is_none_or(|value| !values.contains(value)),
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selector_needs_every_requirement_and_a_known_namespace() {
        let labels = NamespaceLabels::from([
            (
                "team".into(),
                BTreeMap::from([("tier".into(), "gold".into())]),
            ),
            ("bare".into(), BTreeMap::new()),
        ]);
        let gold = Requirement {
            label: "tier".into(),
            operator: Operator::In(["gold".into()].into()),
        };
        let free = Requirement {
            label: "frozen".into(),
            operator: Operator::DoesNotExist,
        };
        let rule = Admits::Selector(vec![gold, free]);
        let own = "home".into();
        assert!(rule.admits(&own, &"team".into(), &labels));
        assert!(!rule.admits(&own, &"bare".into(), &labels));
        assert!(!rule.admits(&own, &"unknown".into(), &labels));
        assert!(rule.admits(&own, &own, &labels));
        assert!(!Admits::Same.admits(&own, &"team".into(), &labels));
        assert!(Admits::All.admits(&own, &"team".into(), &labels));
    }
}
