package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// defaultDataDir is the default data directory.
const defaultDataDir = "effectd-data"

// dataDirFlag holds the --data flag.
type dataDirFlag struct {
	Data string `group:"where" env:"EFFECTD_DATA" default:"${data}" placeholder:"DIR" type:"path" help:"Data directory (default: ./${default})."`
}

// target holds the flags that select which ledger to connect to and which user to act as.
type target struct {
	dataDirFlag
	As     string    `group:"where" placeholder:"USER" help:"Act as this user, given as NAME or TENANT/NAME. If omitted, the user is the one with the role that the command requires or, with --nkey or --creds, the one that the file is named after."`
	NATS   string    `group:"where" name:"nats" placeholder:"URL" help:"Connect to the ledger on this NATS server instead of the local node. Separate several URLs with commas. Requires --nkey or --creds."`
	NKey   string    `group:"where" name:"nkey" placeholder:"FILE" type:"existingfile" help:"File containing the nkey seed to use for authentication and signing."`
	Server natsFlags `embed:"" group:"where"`

	APIURL       string `group:"where" name:"api-url" placeholder:"URL" help:"Connect to this HTTP API instead of the local node (default: $$EFFECTD_URL, unless --data or --nats is given)."`
	APITokenFile string `group:"where" name:"api-token-file" placeholder:"FILE" type:"existingfile" help:"File with the token for the HTTP API (default: the token in $$EFFECTD_TOKEN)."`
	apiToken     string
	isAPIFromEnv bool // the environment specifies both the URL and the token
}

// readEnvironment sets the HTTP API's URL and token from environment variables, unless a flag
// selects another ledger.
func (t *target) readEnvironment(e *env) {
	e.target = t
	hasData := slices.ContainsFunc(e.connectionFlags, func(f *kong.Flag) bool { return f.Name == "data" })
	if t.APIURL == "" && t.NATS == "" && (!hasData || t.APITokenFile != "") {
		t.APIURL = e.getenv("EFFECTD_URL")
		t.isAPIFromEnv = t.APIURL != "" && t.APITokenFile == ""
	}
	t.apiToken = e.getenv("EFFECTD_TOKEN")
	if at, err := url.Parse(t.APIURL); err == nil && at.Scheme == "http" && !isLoopback(at.Hostname()) {
		e.note("warning: the token is sent to %s without TLS; use an https:// URL", at.Host)
	}
}

func (t *target) resolver() connect.Target {
	return connect.Target{Data: t.Data, As: t.As, NATS: t.NATS, NKey: t.NKey, Settings: t.Server.settings(),
		API: connect.API{URL: t.APIURL, TokenFile: t.APITokenFile, Token: t.apiToken, FromEnvironment: t.isAPIFromEnv}}
}

func (t *target) tenant() events.Tenant { return t.resolver().Tenant() }

func (t *target) identity(role events.Role) (connect.Identity, error) {
	return t.resolver().Identity(role)
}

// call connects to the ledger and runs f. It connects as the user specified by the flags,
// defaulting to the user with the given role.
func (t *target) call(e *env, role events.Role, f func(context.Context, *client.Client) error) error {
	return t.callWithIdentity(e, role, func(_ connect.Identity, l *client.Client) error { return f(e.ctx, l) })
}

// callWithIdentity is like [target.call], but it also passes the user's identity to f, so that f
// can sign statements as that user.
func (t *target) callWithIdentity(e *env, role events.Role, f func(connect.Identity, *client.Client) error) error {
	who, err := t.identity(role)
	if err != nil {
		return err
	}
	e.rememberProducer(role, who)
	c, err := who.Dial()
	if err != nil {
		return err
	}
	defer c.Close()
	e.ledger = c
	defer func() { e.ledger = nil }()
	return t.resolver().ExplainDenial(role, f(who, c))
}

// markOutcomeUnknown wraps err with errOutcomeUnknown if a mutating request got no reply.
func markOutcomeUnknown(err error) error {
	if errors.Is(err, client.ErrNoAnswer) {
		return fmt.Errorf("%w: %w", errOutcomeUnknown, err)
	}
	return err
}
