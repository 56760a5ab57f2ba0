package importer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
)

func formatOAuthSchemes(tokenURL string) string {
	return fmt.Sprintf(`components: {securitySchemes: {
  client: {type: oauth2, flows: {implicit: {}, clientCredentials: {tokenUrl: %q, scopes: {read: r, write: w, admin: a}}}},
  code: {type: oauth2, flows: {authorizationCode: {tokenUrl: "https://id.example/token"}}},
  password: {type: oauth2, flows: {password: {tokenUrl: "https://id.example/token"}}},
  oidc: {type: openIdConnect, openIdConnectUrl: "https://id.example/.well-known/openid-configuration"},
  bearer: {type: http, scheme: bearer},
  key: {type: apiKey, in: header, name: X-Key}}}`, tokenURL)
}

func compileAuth(t *testing.T, c *Candidate) *operation.Auth {
	t.Helper()
	call, err := compile(t, c).HTTPSend(operation.Input{Payload: mustParsePayload(t, "{}"), Secret: func(name string) (string, bool) { return name, true }})
	if err != nil {
		t.Fatal(err)
	}
	if call.Transport == nil {
		return nil
	}
	return call.Transport.Auth
}

func TestClientCredentialsAreImportedAsOAuth(t *testing.T) {
	const absolute, generated = "https://id.example/token?v=2", "API_A_EXAMPLE_CLIENT_ID API_A_EXAMPLE_CLIENT_SECRET"
	for _, c := range []struct{ security, tokenURL, secrets, want string }{
		{"[{client: [write, read, write]}]", absolute, "ID PW", absolute + " ID PW [write read]"},
		{"[{client: []}]", "/oauth/token", "", "https://a.example/oauth/token " + generated + " []"},
		{"[{client: ['${secret.PW}']}]", absolute, "ID PW", absolute + " ID PW [${secret.PW}]"},
		{"[{client: []}]", "token", "", "https://a.example/token " + generated + " []"},
		{"[{client: []}, {key: []}]", absolute, "ID PW", absolute + " ID PW []"},
		{"[{oidc: []}, {code: [admin]}, {client: [read]}]", absolute, "ID PW", absolute + " ID PW [read]"},
		{"[{client: [], key: []}]", absolute, "ID PW KEY", absolute + " ID PW []"},
		{"null", absolute, "ID PW", ""}, // the document has several schemes, and requires none
	} {
		candidate := importEndpoint(t, API{Secrets: strings.Fields(c.secrets)}, "/x", "{security: "+c.security+"}", formatOAuthSchemes(c.tokenURL))
		file, _ := candidate.File()
		got, notes := "", strings.Join(file.Notes, "\n")
		if a := compileAuth(t, candidate); a != nil {
			got = fmt.Sprint(a.TokenURL, " ", a.ClientID.Secret, " ", a.ClientSecret, " ", a.Scopes)
			if !strings.Contains(notes, a.TokenURL) || strings.Contains(notes, "warning") {
				t.Errorf("%s: notes = %q, want the token URL and no warning", c.security, notes)
			}
		}
		if got != c.want {
			t.Errorf("%s: auth = %q, want %q", c.security, got, c.want)
		}
	}
}

func TestFixedOAuthTokenIsImportedWithAWarning(t *testing.T) {
	const client, valid, generated = "[{client: []}]", "https://id.example/token", "/x Authorization: Bearer API_A_EXAMPLE_SECRET"
	for _, c := range []struct{ security, tokenURL, secrets, request, cause string }{
		{client, valid, "T", "/x Authorization: Bearer T", "2 names in --secret"},
		{"[{client: []}, {key: []}]", valid, "T", "/x Authorization: Bearer T", "2 names in --secret"},
		{"[{client: [], key: []}]", valid, "T K", "/x Authorization: Bearer T X-Key: K", "3 names in --secret"},
		{client, "http://id.example/token", "", generated, "HTTPS"},
		{client, "https://me:pw@id.example/token", "", generated, "without credentials"},
		{client, "https://id.example/{tenant}/token", "", generated, "template"},
		{client, "https://id.example/${secret.KEY}", "", generated, "template"},
		{client, "", "", generated, "missing"},
		{"[{client: ['a b']}]", valid, "", generated, "scope"},
		{"[{code: []}]", valid, "", generated, "no client credentials"},
		{"[{password: []}]", valid, "T", "/x Authorization: Bearer T", "no client credentials"},
		{"[{oidc: []}]", valid, "", generated, "OpenID Connect"},
		{"[{bearer: []}, {client: []}]", valid, "", generated, ""},
		{"[{key: []}, {client: []}]", valid, "K", "/x X-Key: K", ""},
	} {
		candidate := importEndpoint(t, API{Secrets: strings.Fields(c.secrets)}, "/x", "{security: "+c.security+"}", formatOAuthSchemes(c.tokenURL))
		if got := renderRequest(t, compile(t, candidate), "{}"); got != c.request {
			t.Errorf("%+v: request = %q", c, got)
		}
		file, _ := candidate.File()
		notes := strings.Join(file.Notes, "\n")
		if !strings.Contains(notes, c.cause) || strings.Contains(notes, "once it expires") != (c.cause != "") {
			t.Errorf("%+v: notes = %q, want a warning only with a cause", c, notes)
		}
	}
}

func TestRelativeTokenURLOfPlainServerIsNotUsed(t *testing.T) {
	candidate := importEndpoint(t, API{BaseURL: "http://a.example"}, "/x", "{security: [{client: []}]}", formatOAuthSchemes("/token"))
	if a := compileAuth(t, candidate); a != nil {
		t.Errorf("auth = %+v, want none", a)
	}
}

// A document must get neither another service's client secret nor its tokens (invariant I3).
func TestClientSecretNameDependsOnBothHosts(t *testing.T) {
	long := strings.Repeat("long.", 12) + "example"
	hosts, seen := []string{"a.example", "id.example", "service.invalid", long}, map[string]bool{}
	for _, server := range hosts {
		for _, issuer := range hosts {
			candidate := importEndpoint(t, API{BaseURL: "https://" + server}, "/x", "{security: [{client: []}]}", formatOAuthSchemes("https://"+issuer+"/token"))
			a := compileAuth(t, candidate)
			if a.Kind != operation.AuthOAuth2 || seen[a.ClientSecret] {
				t.Errorf("%s with %s: auth = %+v, want oauth2 with a secret of its own", server, issuer, a)
			}
			seen[a.ClientSecret] = true
		}
	}
}

func TestSecretHasOneRoleInAllEndpoints(t *testing.T) {
	document := `openapi: 3.0.3
servers: [{url: "https://a.example"}]
paths: {/a: {post: {security: [{client: []}]}}, /b: {post: {security: [{client: [], key: []}]}}}
` + formatOAuthSchemes("https://id.example/token")
	for secrets, wantsClient := range map[string]bool{"TOKEN KEY": false, "ID PW KEY": true} {
		all, err := FromOpenAPI(API{Secrets: strings.Fields(secrets)}, []byte(document), "")
		if err != nil || len(all) != 2 {
			t.Fatalf("got %d endpoints (%v), want 2", len(all), err)
		}
		for _, c := range all {
			if isClient := compileAuth(t, c) != nil; isClient != wantsClient {
				t.Errorf("%s with %s: uses an OAuth client = %t, want %t", c.Source, secrets, isClient, wantsClient)
			}
		}
	}
}
