//! The callers that may speak for a member: its agent, or a host where it has none.

use std::collections::BTreeSet;

use crds::ConnectionType;
use mutual_tls::{Peer, Role};

use super::refusal::Refusal;
use crate::measure::Inquiries;
use crate::pictures::Pictures;

/// Checks that a caller may speak for this member. Names are compared whole: "cluster1" is not "cluster10".
pub(crate) fn check(pictures: &Pictures, peer: &Peer, member: &str) -> Result<(), Refusal> {
    let forbidden = |why: String| Err(Refusal::Forbidden(why));
    match peer.role {
        Role::Member if peer.name == member => Ok(()),
        Role::Member => forbidden(format!("the certificate is of member '{}', not of '{member}'", peer.name)),
        Role::Replica => forbidden(format!("'{}' is a replica and no member", peer.name)),
        Role::Host => {
            let hub = pictures.hub();
            match hub.member(member).map(|known| known.spec.connection.connection_type) {
                Some(ConnectionType::Kubeconfig) => Ok(()),
                Some(ConnectionType::Agent) => forbidden(format!(
                    "member '{member}' has an agent of its own: hosts speak for those with connection.type Kubeconfig"
                )),
                None if hub.is_complete() => forbidden(format!("the hub has no MemberCluster '{member}'")),
                // An agent's certificate names its member. For a host only the hub says which are its own.
                None => Err(Refusal::Unavailable("this replica has not read the hub yet".to_owned())),
            }
        }
    }
}

/// Notes that members were heard, if the caller may speak for all of them: whatever it sends shows that they are alive.
pub(super) fn hear<'a>(
    pictures: &Pictures,
    inquiries: &Inquiries,
    peer: &Peer,
    named: impl IntoIterator<Item = &'a str>,
) -> Result<(), Refusal> {
    let members: BTreeSet<&str> = named.into_iter().collect();
    members.iter().try_for_each(|member| check(pictures, peer, member))?;
    for member in members {
        pictures.hear_here(member);
        inquiries.hear_here(member);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crds::{Connection, MemberCluster, MemberClusterSpec};
    use tokio::time::Instant;

    use super::*;
    use crate::test_world::unread_pictures;

    #[test]
    fn a_host_speaks_for_members_without_an_agent_and_for_no_others() {
        let pictures = unread_pictures();
        let connection = Connection { connection_type: ConnectionType::Kubeconfig, ..Connection::default() };
        let spec = MemberClusterSpec { connection, ..MemberClusterSpec::default() };
        pictures.change_hub(|hub| hub.put(MemberCluster::new("hosted", spec)));
        let host = Peer::new(Role::Host, "host-1");
        assert!(matches!(check(&pictures, &host, "m1"), Err(Refusal::Unavailable(_))), "the hub was not read");
        pictures.change_hub(|hub| hub.fill(Vec::new(), &["m1".to_owned()]));
        assert!(check(&pictures, &host, "hosted").is_ok());
        for (member, why) in [("m1", "has an agent of its own"), ("host-1", "no MemberCluster")] {
            let refusal = check(&pictures, &host, member).unwrap_err().to_string();
            assert!(refusal.contains(why), "{refusal}");
        }
        let both = ["hosted", "m1"];
        assert!(
            hear(&pictures, &Inquiries::default(), &host, both).is_err(),
            "one that is not its own spoils the rest"
        );
        assert_eq!(pictures.presence().age("hosted", Instant::now()), None);
    }
}
