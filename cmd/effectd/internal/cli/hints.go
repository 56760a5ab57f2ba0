package cli

import (
	"cmp"
	"errors"
	"slices"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/dev"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// PrintErrorWithHint prints an error followed by the suggested next step.
func (e *Env) PrintErrorWithHint(err error, refusal *wire.Error) {
	s := e.newSubject(err, refusal.Effect)
	detailed := s.addMissingObjectName(refusal, e.hasFlag("replace") || e.hasFlag("replaces"))
	if refusal.Code == wire.UnknownTask { // the missing task may be the parent
		s.task = cmp.Or(s.nameOfField(refusal.Field), s.task)
	}
	short := cmp.Or(refusal.Shortfall, &events.Shortfall{})
	s.shortTask, s.unit = string(short.TaskID), string(short.Unit)
	if refusal.Code == wire.BudgetExceeded && events.ValidToken(refusal.Field) {
		s.unit = cmp.Or(s.unit, refusal.Field)
	}
	next := s.adviceForError(refusal)
	isDefault := next == s.adviceForCode(refusal.Code)
	isForOperator := RoleByCommand[s.command] == events.RoleOperator || s.command == "report"
	switch remote := remoteAdviceByCode[refusal.Code]; {
	case e.logSource().IsCopy() && isAbsence(refusal.Code):
		next = e.adviceForAbsenceInCopy(err, refusal)
	case errors.Is(err, connect.ErrNotRunning) && slices.Contains(stateCommands, s.command):
		next += "; to read its log instead, add --as-of 0s"
	case remote != "" && isDefault && e.isRemote():
		next = remote
	case refusal.Code == wire.LedgerUnavailable && isDefault && e.isNodeRunning():
		next = "the node is running; if the error persists, find the cause: " + e.Suggest(runDoctor)
	case refusal.Code == wire.Forbidden && isDefault && e.natsContext.InboxPrefix != "":
		next = "pass --nats-context with the context of a user whose role allows this command"
	case short.Kind == events.ShortfallParent:
		next = "lower the budget, or raise the parent task's budget first: " +
			e.Suggest(hint.New("task amend", "%s --budget %s=N", cmp.Or(s.shortTask, s.parent, "PARENT"), cmp.Or(s.unit, "UNIT")))
	case refusal.Code == wire.BudgetExceeded && s.command == "task amend":
		next = "--budget is the new total, which includes the amounts that are already spent and reserved"
	case refusal.Code == wire.UnknownTask && isForOperator && s.command != "task open":
		next = "list the tasks: " + e.Suggest(hint.New("task tree", ""))
	}
	// Suggest `effectd init` only if the user did not specify a directory. If they did, the path is
	// probably mistyped, and creating a new ledger there would hide the mistake.
	if next == clierr.SpecifyDirectory && !e.HasDataFlag() {
		if dir := e.findStateLedger(); dir != "" {
			next = "to use the ledger of effectd guard, pass --data " + hint.Quote(dir) + "; for another ledger, " + next
		} else if dev.IsClone(DefaultDataDir) { // its ledger may be elsewhere, and a second one would run every key again
			next = DefaultDataDir + " has only rules; " + next + ", or start a ledger for development: " + e.Suggest(hint.New("dev", ""))
		} else {
			next += "; to create a new ledger, run: " + e.Suggest(hint.New("init", ""))
		}
	}
	e.printError(detailed, !errors.As(err, new(*wire.Error)), next)
}

// hasFlag reports whether one of the command's flags has a value.
func (e *Env) hasFlag(name string) bool {
	return e.Command != nil && slices.ContainsFunc(e.Command.Flags, func(f *kong.Flag) bool { return f.Name == name && !f.Target.IsZero() })
}

// isRemote reports whether the command connects as a user who may have no data directory.
func (e *Env) isRemote() bool {
	if e.Command == nil {
		return false
	}
	t, ok := e.Command.Target.Addr().Interface().(interface{ Resolver() connect.Target })
	return ok && t.Resolver().IsRemote()
}

// IsNodeRunning reports whether a node holds the lock of a data directory. A command that works on a
// stopped node's files takes the lock too, but publishes no address.
func IsNodeRunning(dir string) bool {
	_, err := nodefile.Read(dir)
	return err == nil && errors.Is(home.Unlocked(dir), home.ErrLocked)
}

func (e *Env) isNodeRunning() bool {
	return e.Command != nil && e.findFlag("data") != nil && IsNodeRunning(e.findFlag("data").Target.String())
}

// rememberProducer records the requesting producer for use in hints.
func (e *Env) rememberProducer(role events.Role, who connect.Identity) {
	if role == events.RoleProducer {
		e.Producer = events.ActorOf(who.Tenant, who.Principal)
	}
}
