package cli

import (
	"fmt"
	"slices"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/natscontext"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

const natsContextFlag = "nats-context"

// LedgerContextFlag holds --nats-context for the commands that connect with the ledger's own key.
type LedgerContextFlag struct {
	NATSContext string `name:"nats-context" placeholder:"NAME" help:"Take the server, the ledger's key and the TLS files from this context of the nats tool, instead of from --nats and --nkey."`
}

// applyNATSContext sets the command's connection flags from the context that --nats-context names.
// A flag can add a setting that the context lacks, but never replace one.
func (e *Env) applyNATSContext() error {
	flag := e.findFlag(natsContextFlag)
	// An empty name, as from an unset variable, must not select the local ledger.
	if flag == nil || flag.Target.IsZero() && !slices.Contains(e.ConnectionFlags, flag) {
		return nil
	}
	c, err := natscontext.Load(e, flag.Target.String())
	if err != nil {
		return err
	}
	hasKey := c.NKey != "" || c.Creds != ""
	if !hasKey && !e.hasFlag("nkey") && !e.hasFlag("creds") {
		return clierr.Usage("the NATS context "+c.Name+` has neither "nkey" nor "creds"`, "pass --nkey FILE or --creds FILE as well, "+
			"or add the key to the context")
	}
	for _, s := range []struct {
		flag, value string
		isTaken     bool // the context has the setting in another form
	}{
		{"nats", c.URL, false}, {"api-url", "", true}, {"api-token-file", "", true}, {"nkey", c.NKey, hasKey}, {"creds", c.Creds, hasKey},
		{"tls-ca", c.CA, false}, {"tls-cert", c.Cert, false}, {"tls-key", c.Key, false}, {"js-domain", c.Domain, false},
	} {
		if e.hasFlag(s.flag) && (s.isTaken || s.value != "") {
			return e.explainConflict(s.flag, c.Name)
		}
		if s.value != "" {
			e.findFlag(s.flag).Target.SetString(s.value)
		}
	}
	e.natsContext = c
	return e.actAsContextUser(c)
}

func (e *Env) explainConflict(flag, context string) error {
	given := "--" + flag
	if f := e.findFlag(flag); !slices.Contains(e.ConnectionFlags, f) {
		given = ServeVariable(f)
	}
	return clierr.Usage(fmt.Sprintf("%s cannot be combined with the NATS context %s, which already determines that setting", given, context),
		"omit either "+given+" or the context")
}

// actAsContextUser sets --as to the user whose inbox prefix the context has.
func (e *Env) actAsContextUser(c natscontext.Context) error {
	tenant, name := c.User()
	if name == "" {
		return nil
	}
	user, as := string(events.ActorOf(tenant, name)), e.findFlag("as")
	if as == nil {
		return clierr.Usage(fmt.Sprintf("the NATS context %s belongs to the user %s, but this command connects with the ledger's own key", c.Name, user),
			"use a context that has the ledger's key, keys/ledger.nk, and no user's inbox prefix")
	}
	if given := as.Target.String(); given != "" && given != string(name) && given != user {
		return clierr.Usage(fmt.Sprintf("the NATS context %s belongs to %s, not to %s", c.Name, user, given), "omit --as, or name that user's context")
	}
	as.Target.SetString(user)
	e.ConnectionFlags = slices.DeleteFunc(e.ConnectionFlags, func(f *kong.Flag) bool { return f == as })
	return nil
}

// findFlag returns a flag of the running command, or nil.
func (e *Env) findFlag(name string) *kong.Flag {
	i := slices.IndexFunc(e.Command.Flags, func(f *kong.Flag) bool { return f.Name == name })
	if i < 0 {
		return nil
	}
	return e.Command.Flags[i]
}

// selectContextForRole returns the context for a suggested command that needs another role. That is
// a placeholder, unless the role's default user has a context for the same server and tenant.
func (e *Env) selectContextForRole(role events.Role) string {
	own := e.natsContext
	tenant, user := own.User()
	if user == "" && own.NKey == "" && own.Creds == "" { // flags select the user
		return hint.Quote(own.Name)
	}
	other, err := natscontext.Load(e, natscontext.NameOf(tenant, events.Principal(role)))
	if otherTenant, name := other.User(); err != nil || other.URL != own.URL || otherTenant != tenant || string(name) != string(role) {
		return "NAME"
	}
	return other.Name
}
