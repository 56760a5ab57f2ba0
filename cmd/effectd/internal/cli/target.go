package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// Target holds the flags that select which ledger to connect to and which user to act as.
type Target struct {
	DataDirFlag
	As     string    `group:"where" placeholder:"USER" help:"Act as this user, given as NAME or TENANT/NAME. If omitted, the user is the one with the role that the command requires or, with --nkey or --creds, the one that the file is named after."`
	NATS   string    `group:"where" name:"nats" placeholder:"URL" help:"Connect to the ledger on this NATS server instead of the local node. Separate several URLs with commas. Requires --nkey or --creds."`
	NKey   string    `group:"where" name:"nkey" placeholder:"FILE" type:"existingfile" help:"File containing the nkey seed to use for authentication and signing."`
	Server NATSFlags `embed:"" group:"where"`

	NATSContext string `group:"where" name:"nats-context" placeholder:"NAME" help:"Connect with this context of the nats tool, instead of to the local node. Its inbox prefix, _INBOX.TENANT.USER, names the user."`

	APIURL       string `group:"where" name:"api-url" placeholder:"URL" help:"Connect to this HTTP API instead of the local node (default: $$EFFECTD_URL, unless --data, --nats or --nats-context is given)."`
	APITokenFile string `group:"where" name:"api-token-file" placeholder:"FILE" type:"existingfile" help:"File with the token for the HTTP API (default: the token in $$EFFECTD_TOKEN)."`
	apiToken     string
	isAPIFromEnv bool // the environment specifies both the URL and the token
}

// readEnvironment sets the HTTP API's URL and token from environment variables, unless a flag
// selects another ledger.
func (t *Target) readEnvironment(e *Env) {
	e.target = t
	hasData := slices.ContainsFunc(e.ConnectionFlags, func(f *kong.Flag) bool { return f.Name == "data" })
	if t.APIURL == "" && t.NATS == "" && !e.logSource().IsCopy() && (!hasData || t.APITokenFile != "") {
		t.APIURL = e.Getenv("EFFECTD_URL")
		t.isAPIFromEnv = t.APIURL != "" && t.APITokenFile == ""
	}
	t.apiToken = e.Getenv("EFFECTD_TOKEN")
	if at, err := url.Parse(t.APIURL); err == nil && at.Scheme == "http" && !IsLoopback(at.Hostname()) {
		e.Note("warning: the token is sent to %s without TLS; use an https:// URL", at.Host)
	}
}

// Resolver returns the flags in the form that finds the ledger and the user.
func (t *Target) Resolver() connect.Target {
	return connect.Target{Data: t.Data, As: t.As, NATS: t.NATS, NKey: t.NKey, Settings: t.Server.Settings(), Context: t.NATSContext,
		API: connect.API{URL: t.APIURL, TokenFile: t.APITokenFile, Token: t.apiToken, FromEnvironment: t.isAPIFromEnv}}
}

// Tenant returns the tenant of the user that the flags select.
func (t *Target) Tenant() events.Tenant { return t.Resolver().Tenant() }

// Identity returns the user that the flags select, or by default the user with the given role.
func (t *Target) Identity(role events.Role) (connect.Identity, error) {
	return t.Resolver().Identity(role)
}

// Call connects to the ledger and runs f. It connects as the user specified by the flags,
// defaulting to the user with the given role.
func (t *Target) Call(e *Env, role events.Role, f func(context.Context, *client.Client) error) error {
	return t.CallWithIdentity(e, role, func(_ connect.Identity, l *client.Client) error { return f(e.Ctx, l) })
}

// CallWithIdentity is like [Target.Call], but it also passes the user's identity to f, so that f
// can sign statements as that user.
func (t *Target) CallWithIdentity(e *Env, role events.Role, f func(connect.Identity, *client.Client) error) error {
	who, err := t.Identity(role)
	if err != nil {
		return err
	}
	e.rememberProducer(role, who)
	c, err := who.Dial()
	if err != nil {
		return err
	}
	defer c.Close()
	e.Ledger, e.role = c, who.Role
	defer func() { e.Ledger = nil }()
	e.enterTenant(t, who.Tenant, cmp.Or(who.Role, role))
	if err := e.refuseOldNode(who, c); err != nil {
		return err
	}
	return t.Resolver().ExplainDenial(role, f(who, c))
}

// IsForbidden reports whether the connected user is known to lack a verb. An optional request is then
// left out, because the NATS server would log it as a violation.
func (e *Env) IsForbidden(v wire.Verb) bool { return e.role != "" && !v.Spec().Allows(e.role) }

// MarkOutcomeUnknown wraps err with ErrOutcomeUnknown if a mutating request got no reply.
func MarkOutcomeUnknown(err error) error {
	if errors.Is(err, client.ErrNoAnswer) {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	return err
}

// ConnectionGroup identifies the help section for the flags that select which ledger to connect to,
// and as which user.
const ConnectionGroup = "where"

// PrincipalOf returns the principal for a user's name, which may start with the tenant.
func (t *Target) PrincipalOf(name string) events.Principal {
	return events.Principal(strings.TrimPrefix(name, string(t.Tenant())+"/"))
}

// LocalUsers returns the ledger's users, or nil if there is no readable local user list.
func (t *Target) LocalUsers() []events.User {
	if t.Resolver().IsRemote() {
		return nil
	}
	h, err := home.Open(t.Data, "")
	if err != nil || !h.HoldsFiles() {
		return nil
	}
	users, err := h.Users()
	if err != nil {
		return nil
	}
	return users
}

// IsLoopback reports whether host is reachable only from this machine.
func IsLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
