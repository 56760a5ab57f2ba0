package cli

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// When a hint suggests a command, the current command's connection flags are added to it, so that
// the user can run the suggested command exactly as printed.

// inheritedFlagNames lists the flags that are copied into the commands that hints suggest. These
// are the flags that select the ledger and the user.
var inheritedFlagNames = []string{"data", "config", "anchor", "as", "nats", natsContextFlag, "nkey", "creds", "tls-ca", "tls-cert", "tls-key", "js-domain", "api-url", "api-token-file"}

// inheritedFlags returns the connection flags that are set on the command line. It skips --data for
// the `join` command, because the new data directory is unusable until `join` succeeds.
func inheritedFlags(path []*kong.Path) (given []*kong.Flag) {
	joins := slices.ContainsFunc(path, func(p *kong.Path) bool { return p.Command != nil && p.Command.Name == "join" })
	for _, p := range path {
		if p.Flag == nil || p.Resolved || slices.Contains(given, p.Flag) {
			continue
		}
		isUnusable := joins && p.Flag.Name == "data"
		if slices.Contains(inheritedFlagNames, p.Flag.Name) && !isUnusable {
			given = append(given, p.Flag)
		}
	}
	return given
}

// RoleByCommand maps each command that requires one particular role to that role. Commands that are
// not listed either can be run by several roles or do not require a user at all.
var RoleByCommand = map[string]events.Role{
	"submit": events.RoleProducer, "prepare": events.RoleProducer, "admit": events.RoleProducer, "withdraw": events.RoleProducer,
	"run cancel": events.RoleProducer, "run finish": events.RoleProducer, "mcp": events.RoleProducer, "once": events.RoleProducer,
	"pending": events.RoleApprover, "approve": events.RoleApprover, "deny": events.RoleApprover,
	"task open": events.RoleOperator, "task amend": events.RoleOperator, "task close": events.RoleOperator, "revoke": events.RoleOperator, "reconcile": events.RoleOperator,
	"match": events.RoleOperator, "retry": events.RoleOperator, "dismiss": events.RoleOperator,
	"settle": events.RoleOperator, "correct": events.RoleOperator, "acknowledge": events.RoleOperator, "ledger confirm-clock": events.RoleOperator,
	"ledger upgrade": events.RoleOperator, "payload shred": events.RoleOperator,
	"pause": events.RoleOperator, "resume": events.RoleOperator, "archive run": events.RoleOperator,
	"policy show": events.RoleAuditor, "watch": events.RoleAuditor, "verify": events.RoleAuditor, "replay": events.RoleAuditor,
	"diff": events.RoleAuditor, "export": events.RoleAuditor, "witness": events.RoleAuditor,
}

// Suggest returns the command line of c with the caller's connection flags. [Env.AddInheritedFlags]
// leaves the result as it is.
func (e *Env) Suggest(c hint.Command) string {
	c = e.replaceForCopy(c)
	line := c.String()
	if len(e.ConnectionFlags) == 0 || line == "" {
		return line
	}
	name := "effectd " + c.Name
	command, _ := e.FindCommand(name)
	if command == nil {
		return line
	}
	role := cmp.Or(c.Role, RoleByCommand[command.Path()])
	line = name + e.formatInheritedFlags(command, role, c.HasFlag) + strings.TrimPrefix(line, name)
	if e.AddInheritedFlags(line) != line { // the text does not show that a flag was left out on purpose
		e.completeHints.Store(line, nil)
	}
	return line
}

// Sprintf is like [fmt.Sprintf], but formats each [hint.Command] with [Env.Suggest].
func (e *Env) Sprintf(format string, args ...any) string {
	if false {
		_ = fmt.Sprintf(format, args...) // makes vet check the callers' formats
	}
	values := slices.Clone(args)
	for i, arg := range args {
		if c, isCommand := arg.(hint.Command); isCommand {
			values[i] = e.Suggest(c)
		}
	}
	return fmt.Sprintf(format, values...)
}

// Suggest is like [Env.Suggest]. A page without an [Env] adds no flags.
func (p *Page) Suggest(c hint.Command) string {
	if p.env == nil {
		return c.String()
	}
	return p.env.Suggest(c)
}

// formatInheritedFlags returns the inherited flags that a command accepts and does not have yet,
// each after a space. The role is "" if the caller's own user can run the command.
func (e *Env) formatInheritedFlags(command *kong.Node, role events.Role, hasFlag func(name string) bool) (flags string) {
	if hasFlag("help") {
		return ""
	}
	needsOtherRole := role != "" && role != e.inferRole()
	if e.lacksRoleFor(command.Path()) {
		role, needsOtherRole = events.RoleOperator, true
	}
	needsOtherRole = needsOtherRole && !e.logSource().IsCopy() // anyone can read a copy
	for _, f := range e.ConnectionFlags {
		isSameFlag := func(g *kong.Flag) bool { return g.Name == f.Name && isConnectionFlag(g) == isConnectionFlag(f) }
		isCredential := f.Name == "nkey" || f.Name == "creds" || f.Name == "api-token-file"
		switch {
		case hasFlag(f.Name) || !slices.ContainsFunc(command.Flags, isSameFlag):
		case e.isForOwner(command) && !slices.Contains(directoryFlagNames, f.Name):
		case f.Name == natsContextFlag && hasFlag("nats"):
		case f.Name == natsContextFlag && needsOtherRole:
			flags += " --" + f.Name + " " + e.selectContextForRole(role)
		case f.Name == "as" && needsOtherRole:
			flags += e.selectRoleInTenant(command.Path(), role, f.Target.String())
		case strings.HasPrefix(f.Name, "api-") && role == events.RoleAuditor:
			// Omit the flag, because auditor commands read the log itself instead of using the HTTP
			// API.
		case isCredential && needsOtherRole:
			flags += " --" + f.Name + " FILE"
		default:
			flags += " --" + f.Name + " " + hint.Quote(f.Target.String())
		}
	}
	if e.lacksKeyFor(command.Path()) && !hasFlag("nkey") {
		flags += " --nkey FILE"
	}
	return flags
}

// directoryFlagNames lists the inherited flags that select no user or server.
var directoryFlagNames = []string{"data", "config", "anchor"}

// isForOwner reports whether a user's command suggests one that the owner runs on the node's machine.
// That command accepts a connection, but needs the owner's.
func (e *Env) isForOwner(command *kong.Node) bool {
	return command.Path() == "ledger confirm-place" && e.Command.Tag.Get("users") != "owner"
}

// signingCommands sign a decision with the user's key.
var signingCommands = []string{"approve", "deny", "settle", "correct"}

// lacksKeyFor reports whether the command is one of [signingCommands], and the caller has only a token.
func (e *Env) lacksKeyFor(command string) bool {
	isGiven := func(name string) bool {
		return slices.ContainsFunc(e.ConnectionFlags, func(f *kong.Flag) bool { return f.Name == name })
	}
	usesToken := isGiven("api-url") || isGiven("api-token-file")
	return usesToken && slices.Contains(signingCommands, command) && !isGiven("nkey") && !isGiven("creds")
}

// supervisorVerbs has the requests of the commands that only operators and auditors may run.
var supervisorVerbs = map[string]wire.Verb{"attention": wire.LedgerAttention, "denials": wire.DenialsRead, "ledger usage": wire.LedgerUsage}

// lacksRoleFor reports whether the command is one of [supervisorVerbs], and the caller's role may not run it.
func (e *Env) lacksRoleFor(command string) bool {
	verb, own := supervisorVerbs[command], cmp.Or(e.role, e.inferRole())
	return verb != "" && own != "" && !verb.Spec().Allows(own)
}

// isConnectionFlag reports whether f is a client connection flag, as opposed to a node flag with
// the same name.
func isConnectionFlag(f *kong.Flag) bool { return f.Group != nil && f.Group.Key == ConnectionGroup }

// inferRole infers the caller's role from the command line.
func (e *Env) inferRole() events.Role {
	for _, f := range e.ConnectionFlags {
		name := f.Target.String()
		switch f.Name {
		case "as":
			name = name[strings.LastIndexByte(name, '/')+1:]
		case natsContextFlag:
			_, user := e.natsContext.User()
			name = string(user)
		case "nkey", "creds":
			name = strings.TrimSuffix(filepath.Base(name), filepath.Ext(name))
		default:
			continue
		}
		switch role := events.Role(name); role { // `init` names each default user after its role
		case events.RoleProducer, events.RoleApprover, events.RoleOperator, events.RoleAuditor:
			return role
		}
	}
	return RoleByCommand[e.Command.Path()]
}
