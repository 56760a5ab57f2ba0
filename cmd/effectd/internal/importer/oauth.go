package importer

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// maxScopes is the limit of an operation file.
const maxScopes = 64

var (
	errNoClientFlow = errors.New("the document offers no client credentials flow for this endpoint")

	tokenURLPattern = regexp.MustCompile(`^https://[A-Za-z0-9._:\[\]-]+([/?][\w.~/:@+=,;?&%-]*)?$`)
	scopePattern    = regexp.MustCompile(`^[!#-\[\]-~]{1,256}$`)
)

// preferOAuthClient replaces credentials that have a fixed OAuth token with the first alternative
// that lets the node fetch its tokens. If it cannot, it returns `fixed` and adds a warning, because
// requests with an expired token become unknown.
func (r *requestBuilder) preferOAuthClient(fixed *credentials, alternatives []requirement, base *url.URL) *credentials {
	if fixed.fixedToken == "" {
		return fixed
	}
	obstacle := errNoClientFlow
	for _, schemes := range alternatives {
		c, err := r.newOAuthClient(schemes, base)
		if err == nil {
			r.note(c.clientNote)
			return c
		}
		if errors.Is(obstacle, errNoClientFlow) {
			obstacle = err
		}
	}
	r.note(fmt.Sprintf("warning: %s is sent as a fixed token, and once it expires, effects become unknown. The node does not fetch tokens, "+
		"because %v. See docs/reference/operation-auth.md for adapter.auth, and for secrets that another program renews", fixed.fixedToken, obstacle))
	return fixed
}

// newOAuthClient returns credentials that satisfy a requirement with the client credentials flow.
func (r *requestBuilder) newOAuthClient(schemes requirement, base *url.URL) (*credentials, error) {
	c := &credentials{host: base.Hostname(), names: r.Secrets}
	for _, scheme := range schemes {
		flows, _ := scheme.definition["flows"].(object)
		flow, _ := flows["clientCredentials"].(object)
		var err error
		switch {
		case scheme.definition["type"] == "openIdConnect":
			err = errors.New("an OpenID Connect scheme does not contain the token URL")
		case flow != nil && c.auth == nil:
			err = c.addOAuthClient(flow, scheme.scopes, base)
		default:
			err = c.addScheme(scheme.name, scheme.definition)
		}
		if err != nil {
			return nil, err
		}
	}
	if !slices.Contains(c.auth, member{"kind", "oauth2"}) {
		return nil, errNoClientFlow
	}
	// If the user names fewer secrets than needed, one of them is an existing token. All endpoints use the
	// same count, so that another endpoint's API key is never sent to the token URL.
	needed := max(len(c.secrets), *r.fixedSecrets+1)
	if len(c.names) > 0 && len(c.names) < needed {
		return nil, fmt.Errorf("that needs the client's ID and secret; import with %d names in --secret, or with none", needed)
	}
	return c, nil
}

// countFixedSecrets returns the most schemes that an endpoint or the document requires together, if one
// of them is OAuth.
func countFixedSecrets(root, level object) (most int) {
	components, _ := root["components"].(object)
	defined, _ := components["securitySchemes"].(object)
	alternatives, _ := level["security"].([]any)
	for _, alternative := range alternatives[:min(len(alternatives), maxSecuritySchemes)] {
		schemes, _ := alternative.(object)
		if len(schemes) > maxSecuritySchemes {
			continue
		}
		for name := range schemes {
			if definition, _ := dereference(root, defined[name]); definition["type"] == "oauth2" {
				most = max(most, len(schemes))
			}
		}
	}
	return most
}

func (c *credentials) addOAuthClient(flow object, listedScopes any, base *url.URL) error {
	address, err := resolveTokenURL(stringValue(flow["tokenUrl"]), base)
	if err != nil {
		return err
	}
	scopes, err := parseScopes(listedScopes)
	if err != nil {
		return err
	}
	// One host receives the secret, and the other its tokens, so the name depends on both (invariant I3).
	hosts := c.host
	if address.Hostname() != c.host {
		hosts += "_/" + address.Hostname()
	}
	id, secret := c.declareSecretFor(hosts, "CLIENT_ID"), c.declareSecretFor(hosts, "CLIENT_SECRET")
	c.clientNote = fmt.Sprintf("the node fetches OAuth tokens from %s with the client ID in %s and the client secret in %s; check that URL", address, id, secret)
	c.auth = orderedObject{{"kind", "oauth2"}, {"token_url", address.String()}, {"client_id", id}, {"client_secret", secret}}
	if len(scopes) > 0 {
		c.auth = append(c.auth, member{"scopes", toAnySlice(scopes)})
	}
	return nil
}

// resolveTokenURL resolves a flow's token URL, which may be relative to the server's URL.
func resolveTokenURL(reference string, base *url.URL) (*url.URL, error) {
	if reference == "" || len(reference) > maxPathBytes || strings.ContainsAny(reference, "{}") {
		return nil, fmt.Errorf("the token URL %.100q is missing, too long or a template", reference)
	}
	address, err := base.Parse(reference)
	if err != nil || !tokenURLPattern.MatchString(address.String()) {
		return nil, fmt.Errorf("the token URL %.100q must be an HTTPS URL, without credentials or a fragment", reference)
	}
	return address, nil
}

// parseScopes returns the distinct scopes of a security requirement.
func parseScopes(listed any) (scopes []string, _ error) {
	items, _ := listed.([]any)
	if len(items) > maxScopes {
		return nil, fmt.Errorf("the endpoint has more than %d scopes", maxScopes)
	}
	for _, scope := range extractStrings(items) {
		if !scopePattern.MatchString(scope) {
			return nil, fmt.Errorf("%.100q is not a valid OAuth scope", scope)
		}
		if !slices.Contains(scopes, scope) {
			scopes = append(scopes, scope)
		}
	}
	return scopes, nil
}
