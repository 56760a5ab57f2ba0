package entries

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
	"github.com/effectd/effectd/cmd/effectd/internal/guard/remote"
)

// renewSignIn connects to a guarded remote server that Only names, as the entry's guard would, so
// that the user can replace an expired sign-in without the client's timeout.
func (o *Options) renewSignIn(e *clientconfig.Entry, d clientconfig.Draft) (err error) {
	if !slices.Contains(o.Only, e.Name) || len(findURLFlags(d)) == 0 || valueOf(d, "--bearer-env") != "" {
		return nil
	}
	expand := func(text string) string {
		text, expandErr := e.Expand(text, o.Getenv)
		err = cmp.Or(err, expandErr)
		return text
	}
	value := func(flag string) string { return expand(valueOf(d, flag)) }
	variable := func(name string) string {
		return cmp.Or(expand(d.Child(e.Dialect.EnvMember()).Scalar(name)), o.Getenv(name))
	}
	server := remote.Options{Name: value("--name"), URL: cmp.Or(value("--url"), variable(value("--url-env"))), Header: http.Header{}, Data: value("--data"),
		Client: remote.Client{ID: value("--oauth-client-id"), Scopes: listOf(d, "--oauth-scope")}}
	if server.Client.ID != "" {
		server.Client.Secret = variable("EFFECTD_OAUTH_CLIENT_SECRET")
	}
	server.Client.Port, _ = strconv.Atoi(value("--oauth-port")) // most entries have none
	for _, f := range findFlags(d, "--header") {
		name, text, _ := strings.Cut(expand(f.value), ":")
		server.Header.Add(strings.TrimSpace(name), strings.TrimSpace(text))
	}
	for _, f := range findFlags(d, "--header-env") {
		name, from, _ := strings.Cut(f.value, "=")
		server.Header.Add(name, strings.TrimSpace(variable(from)))
	}
	if server.Header["Authorization"] != nil { // it does not use OAuth
		return nil
	}
	if err := cmp.Or(err, e.CheckAccepted(o.Getenv)); err != nil {
		return err
	}
	return o.Connect(server)
}
