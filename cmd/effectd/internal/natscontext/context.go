// Package natscontext reads the contexts of the `nats` tool, and formats the commands that add
// them.
package natscontext

import (
	"strings"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

// A Context holds the settings that effectd and the `nats` tool have in common.
type Context struct {
	Name        string
	URL         string
	NKey        string // path of the seed file
	InboxPrefix string
	natsconn.Settings
}

// NameOf returns the name of a user's context. Neither a tenant nor a principal can contain a dot,
// so no two users of a ledger have the same name.
func NameOf(tenant events.Tenant, user events.Principal) string {
	if tenant == home.DefaultTenant {
		return "effectd-" + string(user)
	}
	return "effectd-" + string(tenant) + "." + string(user)
}

// User returns the user whose inbox the context has, or empty strings.
func (c Context) User() (events.Tenant, events.Principal) {
	inbox, isInbox := strings.CutPrefix(c.InboxPrefix, wire.InboxPrefix)
	parts := strings.Split(inbox, ".")
	if !isInbox || len(parts) < 2 || !events.ValidToken(parts[0]) || !events.ValidToken(parts[1]) {
		return "", ""
	}
	return events.Tenant(parts[0]), events.Principal(parts[1])
}

// AddCommand returns the shell command that adds or updates the context.
func (c Context) AddCommand() string {
	command := "nats context add " + hint.Quote(c.Name)
	for _, flag := range [][2]string{{"server", c.URL}, {"nkey", c.NKey}, {"creds", c.Creds}, {"inbox-prefix", c.InboxPrefix},
		{"tlsca", c.CA}, {"tlscert", c.Cert}, {"tlskey", c.Key}, {"js-domain", c.Domain}} {
		if flag[1] != "" {
			command += " --" + flag[0] + " " + hint.Quote(flag[1])
		}
	}
	// The tool would otherwise copy the context that NATS_CONTEXT names, even with --no-context.
	return command + " --context="
}

// files returns the settings that are paths, by their names in a context's file.
func (c *Context) files() map[string]*string {
	return map[string]*string{"nkey": &c.NKey, "creds": &c.Creds, "ca": &c.CA, "cert": &c.Cert, "key": &c.Key}
}
