package importer

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// maxSecuritySchemes limits both the number of an endpoint's security requirements and the number
// of schemes in each requirement.
const maxSecuritySchemes = 16

var invalidSecretNameChars = regexp.MustCompile(`[^A-Z0-9]+`)

// addSecurity configures authentication from one of the endpoint's alternative security
// requirements. It picks the first supported alternative, preferring those that need only one
// secret. If that one needs an OAuth token, it prefers an OAuth client, which can renew the token.
func (r *requestBuilder) addSecurity(base *url.URL) (err error) {
	components, _ := r.root["components"].(object)
	defined, _ := components["securitySchemes"].(object)
	alternatives, isDeclared := r.op["security"].([]any)
	if !isDeclared {
		alternatives, _ = r.root["security"].([]any)
	}
	if !isDeclared && len(alternatives) == 0 && len(r.Secrets) > 0 {
		// The owner has credentials, although the document asks for none.
		if len(defined) != 1 {
			defined = object{"bearer": object{"type": "http", "scheme": "bearer"}}
		}
		for name := range defined {
			alternatives = []any{object{name: nil}}
			r.note(fmt.Sprintf("the document does not say how to authenticate here, so --secret is used for the scheme %.100q", name))
		}
	}
	var best *credentials
	var supported []requirement
	for _, alternative := range alternatives[:min(len(alternatives), maxSecuritySchemes)] {
		scopes, _ := alternative.(object)
		if len(scopes) == 0 || len(scopes) > maxSecuritySchemes {
			continue
		}
		var schemes requirement
		for _, name := range slices.Sorted(maps.Keys(scopes)) {
			// If the scheme is missing, [credentials.addScheme] reports the error.
			definition, _ := dereference(r.root, defined[name])
			schemes = append(schemes, requiredScheme{name, definition, scopes[name]})
		}
		c := &credentials{host: base.Hostname(), names: r.Secrets}
		var failure error
		for _, scheme := range schemes {
			failure = cmp.Or(failure, c.addScheme(scheme.name, scheme.definition))
		}
		if failure != nil {
			err = cmp.Or(err, failure)
			continue
		}
		supported = append(supported, schemes)
		if best == nil || len(c.secrets) < len(best.secrets) {
			best = c
		}
	}
	if best != nil {
		best = r.preferOAuthClient(best, supported, base)
		r.headers, r.auth, r.secrets, err = best.headers, best.auth, best.secrets, nil
	}
	if len(r.Secrets) > len(r.secrets) {
		r.note("the document gives this endpoint no use for " + strings.Join(r.Secrets[len(r.secrets):], ", ") + ", which is therefore not sent")
	}
	return err
}

// A requirement lists the security schemes that a request must satisfy together.
type requirement []requiredScheme

type requiredScheme struct {
	name       string
	definition object
	scopes     any
}

// credentials holds the adapter settings that satisfy one security requirement.
type credentials struct {
	host    string
	names   []string // user-supplied secret names
	headers orderedObject
	auth    orderedObject
	secrets []string

	fixedToken string // the secret that holds an OAuth token, which the node cannot renew
	clientNote string // tells the owner where an OAuth client's secret is sent
}

// declareSecret declares a secret and returns its name. The name is derived from the host that the
// secret is sent to, so that a document cannot request a secret that belongs to another service
// (invariant I3).
func (c *credentials) declareSecret(kind string) string { return c.declareSecretFor(c.host, kind) }

func (c *credentials) declareSecretFor(host, kind string) string {
	name := "API_" + strings.TrimPrefix(invalidSecretNameChars.ReplaceAllString(strings.ToUpper(host), "_"), "API_")
	// Hosts such as api-pay.com and api.pay.com must get different secret names.
	if len(name) > 48 || strings.ContainsAny(host, "-_") {
		name = name[:min(len(name), 39)] + "_" + strings.ToUpper(digestPrefix(host))
	}
	if "https://"+host == PlaceholderOrigin {
		name = "API"
	}
	name += "_" + kind
	if slices.Contains(c.secrets, name) {
		name += fmt.Sprint("_", len(c.secrets)+1)
	}
	if len(c.secrets) < len(c.names) {
		name = c.names[len(c.secrets)]
	}
	c.secrets = append(c.secrets, name)
	return name
}

func (c *credentials) addScheme(name string, scheme object) error {
	kind := stringValue(scheme["type"])
	isHTTP := func(want string) bool {
		return kind == "http" && strings.EqualFold(stringValue(scheme["scheme"]), want)
	}
	switch {
	case kind == "oauth2", kind == "openIdConnect":
		c.fixedToken = c.declareSecret("SECRET")
		c.headers = append(c.headers, member{"Authorization", "Bearer ${secret." + c.fixedToken + "}"})
	case isHTTP("bearer"):
		c.headers = append(c.headers, member{"Authorization", "Bearer ${secret." + c.declareSecret("SECRET") + "}"})
	case isHTTP("basic"):
		c.auth = orderedObject{{"kind", "basic"}, {"user", c.declareSecret("USER")}, {"password", c.declareSecret("PASSWORD")}}
	case kind == "apiKey" && scheme["in"] == "header":
		c.headers = append(c.headers, member{truncate(stringValue(scheme["name"]), maxPathBytes), "${secret." + c.declareSecret("SECRET") + "}"})
	case kind == "apiKey" && scheme["in"] == "query":
		return errors.New("the endpoint requires an API key in the URL, but effectd never puts secrets in URLs")
	default:
		return fmt.Errorf("the security scheme %.100q is either undefined or unsupported", name)
	}
	return nil
}
