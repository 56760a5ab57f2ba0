package testnode

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// IssueToken issues a token to a user in the "main" tenant.
func (r *Fixture) IssueToken(who string) (token, id string) {
	r.Helper()
	users, err := r.OpenHome().Users()
	Must(r, err)
	token, t, err := r.OpenHome().IssueToken(users[slices.IndexFunc(users, func(u events.User) bool { return string(u.Principal) == who })], 0)
	Must(r, err)
	r.Reload()
	return token, t.ID
}

// NewHTTPAPIClient returns a client of the node's HTTP API.
func (r *Fixture) NewHTTPAPIClient(token string) *client.Client {
	r.Helper()
	c, err := client.Open(r.Context(), client.Config{APIURL: r.Node.Ready().APIURL, Token: token})
	Must(r, err)
	r.Cleanup(c.Close)
	return c
}
