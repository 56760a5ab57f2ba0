package view

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/natscontext"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// NATSContextHelp is part of the help of each command that calls [NoteNATSContexts].
const NATSContextHelp = `The command also prints a "nats context add" line for the nats tool. Every NATS client must set its ` +
	"user's inbox prefix, _INBOX.TENANT.USER. Without it, a request gets no reply, but can still take effect."

// FindNATSServer returns the server of the node in a data directory.
func FindNATSServer(e *cli.Env, data string) (natscontext.Server, error) {
	return natscontext.FindServer(data, e.Getenv("EFFECTD_LISTEN"))
}

// NATSContexts returns the users' contexts, and notes on standard error why any of them may not
// work.
func NATSContexts(e *cli.Env, h *home.Home, server natscontext.Server, users []events.User) (contexts []natscontext.Context) {
	warnings := []string{server.Warning}
	for _, u := range users {
		c, own := server.ContextOf(u, h.SeedFile(u))
		contexts, warnings = append(contexts, c), append(warnings, own...)
	}
	slices.Sort(warnings)
	for _, w := range slices.Compact(warnings) {
		if w != "" {
			e.Note("warning: %s", cli.Sanitize(w))
		}
	}
	return contexts
}

// NoteNATSContexts prints the commands that add the users' contexts, and commands that use
// them, unless the output is JSON.
//
// URL stands for an address that is not known yet, and FILE for a key that is not in the directory.
func NoteNATSContexts(e *cli.Env, h *home.Home, server natscontext.Server, users ...events.User) {
	if e.JSON || len(users) == 0 {
		return
	}
	e.Note("\nFor the nats tool, add a context. Without its inbox prefix, a request gets no reply, but can still take effect.")
	for _, c := range NATSContexts(e, h, server, users) {
		c.URL = cmp.Or(c.URL, "URL")
		e.NotePage(func(p *cli.Page) { p.Line(c.AddCommand()) })
	}
	if slices.ContainsFunc(users, func(u events.User) bool { return h.SeedFile(u) == "" }) {
		e.Note("Replace %s with the absolute path of the user's key, which is not in this directory.", natscontext.KeyPlaceholder)
	}
	switch {
	case server.URL == "":
		e.Note("The server's URL is unknown until the node runs. Then print the complete command: effectd user list --nats-contexts")
	case server.IsAssumed:
		e.Note("If the node uses another address, run this while it is running: effectd user list --nats-contexts")
	}
	noteFirstCommands(e, users)
}

// noteFirstCommands prints a read-only command of the nats tool for the first producer, and for the
// first auditor who may read the log.
func noteFirstCommands(e *cli.Env, users []events.User) {
	note := func(u events.User, arguments string) {
		e.NotePage(func(p *cli.Page) {
			p.Line("  nats --context " + hint.Quote(natscontext.NameOf(u.Tenant, u.Principal)) + " " + arguments)
		})
	}
	if i := slices.IndexFunc(users, func(u events.User) bool { return u.Role == events.RoleProducer }); i >= 0 {
		u := users[i]
		e.Note("\nWhile the node is running, a producer can list the operations:")
		note(u, "req "+wire.APISubject(u.Tenant, u.Principal, wire.OperationList)+" '{}'")
		e.Note("To submit an effect, send a request to %s, or publish it to the queue, %s.",
			wire.APISubject(u.Tenant, u.Principal, wire.EffectSubmit), wire.RequestsSubject(u.Tenant, u.Principal))
		e.Note("For the request's fields, run: effectd schema request.effect.submit")
	}
	if i := slices.IndexFunc(users, func(u events.User) bool { return u.Role == events.RoleAuditor && u.ReadsLog() }); i >= 0 {
		e.Note("\nAn auditor can read the log's newest entry:")
		note(users[i], "stream get "+wire.LogStream+" --last-for "+wire.LogSubject)
	}
}

// NoteNodeContexts is like [NoteNATSContexts] for the server of the directory's node. The command
// has done its work by then, so an error is only a warning.
func NoteNodeContexts(e *cli.Env, h *home.Home, users ...events.User) {
	if e.JSON {
		return
	}
	server, err := FindNATSServer(e, h.Dir())
	if err != nil {
		e.Note("warning: cannot print a context for the nats tool: %v; fix that, then run: effectd user list --nats-contexts", err)
		return
	}
	NoteNATSContexts(e, h, server, users...)
}
