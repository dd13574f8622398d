//! The issuer of ServiceAccount tokens, and their audiences.

/// The issuer of clusters that name none, and the audience of its tokens.
const BUILT_IN: &str = "https://kubernetes.default.svc.cluster.local";

/// kube-apiserver's `--service-account-issuer`, `--service-account-jwks-uri` and `--api-audiences`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Issuer {
    /// `iss`: new tokens name the first, all are accepted.
    pub urls: Vec<String>,
    /// Where others find the keys, when that is not this API under the issuer's address.
    pub jwks_uri: Option<String>,
    /// `aud`: a token for any of these is valid for the API. Empty means the issuers' URLs.
    pub audiences: Vec<String>,
}

impl Issuer {
    /// `iss` of new tokens.
    pub(crate) fn url(&self) -> &str {
        self.urls.first().map_or(BUILT_IN, String::as_str)
    }

    /// Audiences of the API.
    pub(crate) fn own_audiences(&self) -> Vec<String> {
        match (&self.audiences[..], &self.urls[..]) {
            ([], []) => vec![BUILT_IN.to_owned()],
            ([], urls) => urls.to_vec(),
            (audiences, _) => audiences.to_vec(),
        }
    }

    /// The audiences that make a token of this issuer valid for the API, or `None` for a foreign
    /// issuer. Tokens of the built-in issuer stay valid after another is configured.
    pub(crate) fn audiences_of(&self, issuer: &str) -> Option<Vec<String>> {
        let is_configured = self.urls.iter().any(|url| url == issuer);
        if !is_configured && issuer != BUILT_IN {
            return None;
        }

        let mut audiences = self.own_audiences();
        if !is_configured && !audiences.iter().any(|audience| audience == BUILT_IN) {
            audiences.push(BUILT_IN.to_owned());
        }
        Some(audiences)
    }

    /// Where others find the keys.
    pub(crate) fn jwks_uri(&self) -> String {
        self.jwks_uri
            .clone()
            .unwrap_or_else(|| format!("{}/openid/v1/jwks", self.url().trim_end_matches('/')))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configured_issuer_takes_the_place_of_the_built_in_one() {
        let text =
            |list: &[&str]| list.iter().map(|text| (*text).to_owned()).collect::<Vec<String>>();
        let plain = Issuer::default();
        assert_eq!((plain.url(), plain.own_audiences()), (BUILT_IN, text(&[BUILT_IN])));
        assert_eq!(plain.audiences_of(BUILT_IN), Some(text(&[BUILT_IN])));
        assert_eq!(plain.audiences_of("https://a"), None);
        assert_eq!(plain.jwks_uri(), format!("{BUILT_IN}/openid/v1/jwks"));

        let named = Issuer { urls: text(&["https://a/", "https://b"]), ..Issuer::default() };
        assert_eq!(named.url(), "https://a/");
        assert_eq!(named.own_audiences(), text(&["https://a/", "https://b"]));
        assert_eq!(named.audiences_of("https://b"), Some(text(&["https://a/", "https://b"])));
        assert_eq!(
            named.audiences_of(BUILT_IN),
            Some(text(&["https://a/", "https://b", BUILT_IN]))
        );
        assert_eq!(named.jwks_uri(), "https://a/openid/v1/jwks");

        let both = Issuer { audiences: text(&["api"]), ..named };
        assert_eq!(both.own_audiences(), text(&["api"]));
        assert_eq!(both.audiences_of("https://a/"), Some(text(&["api"])));
    }
}
