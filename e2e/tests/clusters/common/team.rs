//! A team that has only the roles of `examples/rbac.yaml`.

use e2e::playground::Playground;

/// The team of the example.
pub const SHOP: Team = Team { account: "shop-team", namespace: "shop", rollout: "checkout", names: "checkout, cart" };

#[derive(Clone, Copy)]
pub struct Team {
    /// The team's `ServiceAccount` in the namespace `default`.
    pub account: &'static str,
    pub namespace: &'static str,
    /// The rollout that has objects only in `namespace`.
    pub rollout: &'static str,
    /// The names that the team's role lists.
    pub names: &'static str,
}

impl Team {
    /// Returns the example's roles, bound to a `ServiceAccount`, because only that has a token here.
    pub fn roles(self) -> String {
        let identity = format!("namespace: default, name: {}", self.account);
        let roles = include_str!("../../../../examples/rbac.yaml")
            .replace(
                "{apiGroup: rbac.authorization.k8s.io, kind: Group, name: shop-developers}",
                &format!("{{kind: ServiceAccount, {identity}}}"),
            )
            .replace("shop-developers", self.account)
            .replace(SHOP.names, self.names)
            .replace(SHOP.namespace, self.namespace);
        format!("{roles}---\n{{apiVersion: v1, kind: ServiceAccount, metadata: {{{identity}}}}}\n")
    }

    pub fn user(self) -> String {
        format!("system:serviceaccount:default:{}", self.account)
    }

    pub async fn token(self, playground: &Playground) -> String {
        playground.kubectl().ok(&["-n", "default", "create", "token", self.account]).await.unwrap()
    }
}
