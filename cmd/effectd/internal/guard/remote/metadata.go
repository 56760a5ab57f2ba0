package remote

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/oauthex"
)

// findResource returns the resource and the challenge for a sign-in. The SDK ignores metadata whose
// resource differs from the server's URL by a final slash, so findResource looks for both spellings
// in the SDK's order, and returns the server's own, with a challenge that points to the metadata.
func (a *account) findResource(ctx context.Context, client *http.Client, challenge []string) (*url.URL, []string) {
	type place struct{ metadata, resource string }
	origin, path := a.resource.Scheme+"://"+a.resource.Host, a.resource.EscapedPath()
	var places []place
	if named := challengeParam(challenge, "resource_metadata"); named != "" {
		places = append(places, place{named, origin + path})
	}
	wellKnown := origin + "/.well-known/oauth-protected-resource"
	places = append(places, place{wellKnown + path, origin + path}, place{wellKnown + toggleSlash(path), origin + path},
		place{wellKnown, origin}, place{wellKnown, origin + path})
	for _, p := range places {
		for _, spelling := range []string{p.resource, toggleSlash(p.resource)} {
			found, _ := oauthex.GetProtectedResourceMetadata(ctx, p.metadata, spelling, client) // most places have none
			if resource, err := url.Parse(spelling); found != nil && err == nil {
				return resource, append([]string{fmt.Sprintf("Bearer resource_metadata=%q", p.metadata)}, challenge...)
			}
		}
	}
	return a.resource, challenge
}

func toggleSlash(s string) string {
	if bare, ok := strings.CutSuffix(s, "/"); ok {
		return bare
	}
	return s + "/"
}

// challengeParam returns a parameter of the Bearer challenge in WWW-Authenticate headers, or "".
func challengeParam(headers []string, name string) string {
	challenges, _ := oauthex.ParseWWWAuthenticate(headers) // an invalid header has no parameters
	for _, c := range challenges {
		if c.Scheme == "bearer" && c.Params[name] != "" {
			return c.Params[name]
		}
	}
	return ""
}
