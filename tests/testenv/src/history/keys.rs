//! The API server's key layout in etcd.

use sluice_checker::{Kind, ObjectRef, Scope};

/// Returns the key prefix of a kind.
fn prefix(kind: Kind) -> &'static str {
    match kind {
        Kind::Limit => "/registry/sluice.dev/concurrencylimits/",
        Kind::Lock => "/registry/sluice.dev/locks/",
        Kind::Pod => "/registry/pods/",
        Kind::Claim => "/registry/sluice.dev/slotclaims/",
        Kind::Job => "/registry/jobs/",
        Kind::Node => "/registry/minions/",
    }
}

/// Returns the key prefixes that a history of this scope needs.
pub(super) fn prefixes(scope: &Scope) -> Vec<String> {
    let prefixes = Kind::ALL.into_iter().flat_map(|kind| match scope {
        Scope::Namespaces(names) if kind.is_namespaced() => names
            .iter()
            .map(|name| format!("{}{name}/", prefix(kind)))
            .collect(),
        _ => vec![prefix(kind).to_owned()],
    });
    prefixes.collect()
}

/// Returns the object stored under a key, or `None` if it is not of a recorded kind.
pub(super) fn object(key: &str) -> Option<ObjectRef> {
    Kind::ALL.into_iter().find_map(|kind| {
        let rest = key.strip_prefix(prefix(kind))?;
        let (namespace, name) = if kind.is_namespaced() {
            rest.split_once('/')?
        } else {
            ("", rest)
        };
        Some(ObjectRef::new(kind, namespace, name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_maps_to_one_object() {
        let expect = |key: &str, kind, namespace: &str, name: &str| {
            let expected = ObjectRef::new(kind, namespace, name);
            assert_eq!(object(key), Some(expected));
        };
        let limit = "/registry/sluice.dev/concurrencylimits/team-a/gpu--w1";
        expect(limit, Kind::Limit, "team-a", "gpu--w1");
        expect("/registry/minions/node-1", Kind::Node, "", "node-1");
        let claim = "/registry/sluice.dev/slotclaims/team-a/c";
        expect(claim, Kind::Claim, "team-a", "c");
        assert_eq!(object("/registry/pods/no-slash"), None);
        assert_eq!(object("/registry/secrets/team-a/x"), None);
    }

    #[test]
    fn scope_reads_only_its_namespaces_and_nodes() {
        assert_eq!(
            prefixes(&Scope::namespace("team-a")),
            [
                "/registry/sluice.dev/concurrencylimits/team-a/",
                "/registry/sluice.dev/locks/team-a/",
                "/registry/pods/team-a/",
                "/registry/sluice.dev/slotclaims/team-a/",
                "/registry/jobs/team-a/",
                "/registry/minions/",
            ]
        );
        assert_eq!(prefixes(&Scope::Everything).len(), Kind::ALL.len());
    }
}
