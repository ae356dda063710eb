//! Delegated authentication and authorisation: a `TokenReview`, then a `SubjectAccessReview`.

use std::time::Duration;

use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec, UserInfo};
use k8s_openapi::api::authorization::v1::{
    NonResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec,
};
use kube::Client;
use kube::api::{Api, PostParams};

/// Timeout for both requests together.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(10);

/// The API server's decision about a token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::controller) enum Decision {
    Allowed,
    /// The token is invalid or has expired.
    Unauthenticated,
    /// The token's user does not have permission to read metrics.
    Forbidden {
        user: String,
    },
}

/// The reason why the API server made no decision.
#[derive(Debug, thiserror::Error)]
pub(super) enum ReviewError {
    #[error("{0}")]
    Server(#[from] kube::Error),
    #[error("timed out waiting for the API server")]
    Timeout(#[from] tokio::time::error::Elapsed),
}

/// Queries whether the user of `token` has permission to `get` the non-resource URL `/metrics`.
pub(super) async fn review(client: &Client, token: String) -> Result<Decision, ReviewError> {
    tokio::time::timeout(REVIEW_TIMEOUT, async {
        match authenticate(client, token).await? {
            Some(user) => authorise(client, user).await,
            None => Ok(Decision::Unauthenticated),
        }
    })
    .await?
}

/// Returns the user of a valid token. The review's `status.error` is no sign of an outage, because
/// every invalid token sets it.
async fn authenticate(client: &Client, token: String) -> Result<Option<UserInfo>, ReviewError> {
    let request = TokenReview {
        spec: TokenReviewSpec {
            token: Some(token),
            audiences: None,
        },
        ..TokenReview::default()
    };
    let response = Api::all(client.clone())
        .create(&PostParams::default(), &request)
        .await?;

    let status = response.status.unwrap_or_default();
    if status.authenticated == Some(true) {
        Ok(status.user)
    } else {
        Ok(None)
    }
}

async fn authorise(client: &Client, user: UserInfo) -> Result<Decision, ReviewError> {
    let request = SubjectAccessReview {
        spec: SubjectAccessReviewSpec {
            user: user.username.clone(),
            uid: user.uid,
            groups: user.groups,
            extra: user.extra,
            non_resource_attributes: Some(NonResourceAttributes {
                path: Some("/metrics".to_owned()),
                verb: Some("get".to_owned()),
            }),
            resource_attributes: None,
        },
        ..SubjectAccessReview::default()
    };
    let response = Api::all(client.clone())
        .create(&PostParams::default(), &request)
        .await?;

    if response.status.is_some_and(|status| status.allowed) {
        Ok(Decision::Allowed)
    } else {
        let user = user.username.unwrap_or_default();
        Ok(Decision::Forbidden { user })
    }
}
