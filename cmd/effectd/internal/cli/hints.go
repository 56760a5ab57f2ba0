package cli

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/dev"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/hint"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// A HintTemplate is a hint that may contain placeholders. It must be built from constants only,
// because a user's value, such as the run ID PAY-RUN-7, would be expanded too.
type HintTemplate string

// Placeholders maps the placeholders in hints, such as EFFECT and TASK, to the current command's
// values, so that the user can run a hint as printed.
type Placeholders map[string]string

// placeholderByArg maps the names of arguments and flags to their placeholders.
var placeholderByArg = map[string]string{"effect": "EFFECT", "task": "TASK", "parent": "PARENT", "operation": "OPERATION", "run": "RUN", "run-id": "RUN", "step": "STEP"}

// CollectPlaceholders returns the values to substitute for the placeholders in a hint. They are
// taken from the command line and, if x is not nil, from that effect.
func (e *Env) CollectPlaceholders(x *wire.Effect) Placeholders {
	n := Placeholders{}
	if e.Command != nil {
		n["COMMAND"] = strings.TrimPrefix(e.Command.FullPath(), "effectd ")
		for _, v := range e.Command.Positional {
			n.setFromArg(v)
		}
		for _, f := range e.Command.Flags {
			n.setFromArg(f.Value)
		}
	}
	if n["EFFECT"] == "" && n["RUN"] != "" && n["STEP"] != "" {
		n["EFFECT"] = n.Expand("--run-id RUN --step STEP")
	}
	if x != nil {
		n.set("EFFECT", string(x.EffectID))
		n.set("TASK", string(x.TaskID))
		n.set("RUN", string(x.RunID))
		n.set("STEP", OriginalCausalID(x))
	}
	if e.Producer != "" { // A hint may suggest adding this producer to the task's holders.
		n["TENANT/NAME"] = string(e.Producer)
	}
	return n
}

func (p Placeholders) setFromArg(v *kong.Value) {
	if v.Name == "version" && v.Target.Kind() == reflect.Int64 && v.Target.Int() != 0 {
		p["VERSION"] = fmt.Sprintf("v%d", v.Target.Int())
	}
	if word, value := placeholderByArg[v.Name], reflect.Indirect(v.Target); word != "" && value.Kind() == reflect.String {
		p.set(word, value.String())
	}
}

// set shell-quotes value and stores it for the given placeholder. Empty values are ignored.
func (p Placeholders) set(word, value string) {
	if value != "" {
		p[word] = hint.Quote(value)
	}
}

var placeholderPattern = regexp.MustCompile(`(--[a-z-]+ )?\b(TENANT/NAME|[A-Z]+)\b`)

// Expand substitutes the values into a hint. A placeholder without a value is left unchanged.
func (p Placeholders) Expand(hint HintTemplate) string {
	return placeholderPattern.ReplaceAllStringFunc(string(hint), func(match string) string {
		split := strings.IndexByte(match, ' ') + 1
		flag, value := match[:split], p[match[split:]]
		isDashed := strings.HasPrefix(strings.TrimPrefix(value, "'"), "-")
		switch {
		case value == "":
			return match
		case flag != "" && isDashed && match[split:] != "EFFECT": // as a separate word, the value would be parsed as a flag
			return strings.TrimSpace(flag) + "=" + value
		}
		return flag + value
	})
}

// placeholderByField maps the fields of a request to their placeholders.
var placeholderByField = map[string]string{"effect_id": "EFFECT", "task_id": "TASK", "under": "TASK", "parent": "PARENT", "operation": "OPERATION", "run_id": "RUN"}

// addMissingObjectName adds the name of the missing object to a not-found error.
func (p Placeholders) addMissingObjectName(refusal *wire.Error, isReplacement bool) *wire.Error {
	switch refusal.Code {
	case wire.UnknownEffect, wire.UnknownTask, wire.UnknownOperation, wire.UnknownRun:
	default:
		return refusal
	}
	name := p[placeholderByField[refusal.Field]]
	if name == "" || refusal.Request != nil {
		return refusal
	}
	switch refusal.Code {
	case wire.UnknownRun:
		if p.createsEffect() {
			return refusal
		}
	case wire.UnknownTask:
		p["TASK"] = name // the hint must refer to the missing task, which may be the parent task
	case wire.UnknownOperation:
		name = strings.TrimSpace(name + " " + p["VERSION"])
	}
	detailed := *refusal
	detailed.Message += ": " + name
	if isReplacement || refusal.DueTo != "" { // the message goes on about the old request, or the log
		detailed.Message = name + ": " + refusal.Message
	}
	return &detailed
}

// PrintErrorWithHint prints an error followed by the suggested next step.
func (e *Env) PrintErrorWithHint(err error, refusal *wire.Error) {
	n := e.CollectPlaceholders(refusal.Effect)
	detailed := n.addMissingObjectName(refusal, e.hasFlag("replace") || e.hasFlag("replaces"))
	short := cmp.Or(refusal.Shortfall, &events.Shortfall{}) // an older node sends none
	n["OWN"] = cmp.Or(n["TASK"], "TASK")                    // its holder may be unable to read the ancestor that lacks the amount
	if short.Kind == events.ShortfallParent {
		n.set("PARENT", string(short.TaskID))
	} else {
		n.set("TASK", string(short.TaskID))
	}
	if refusal.Code == wire.BudgetExceeded && events.ValidToken(refusal.Field) {
		n.set("UNIT", refusal.Field)
	}
	n.set("UNIT", string(short.Unit))
	next := n.adviceForError(e, err, refusal)
	switch remote := remoteAdviceByCode[refusal.Code]; {
	case e.copyFlag() != "" && isAbsence(refusal.Code):
		next = adviceForAbsenceInCopy(err, refusal, e.copyFlag())
	case remote != "" && next == n.Expand(adviceByCode[refusal.Code]) && e.isRemote():
		next = remote
	case refusal.Code == wire.LedgerUnavailable && next == string(adviceByCode[refusal.Code]) && e.isNodeRunning():
		next = "the node is running; if the error persists, find the cause: " + e.Suggest(hint.New("doctor", ""))
	case refusal.Code == wire.Forbidden && next == string(adviceByCode[wire.Forbidden]) && e.natsContext.InboxPrefix != "":
		next = "pass --nats-context with the context of a user whose role allows this command"
	case short.Kind == events.ShortfallParent:
		next = n.Expand("lower the budget, or raise the parent task's budget first: effectd task amend PARENT --budget UNIT=N")
	case refusal.Code == wire.BudgetExceeded && n["COMMAND"] == "task amend":
		next = "--budget is the new total, which includes the amounts that are already spent and reserved"
	case refusal.Code == wire.UnknownTask && (RoleByCommand[n["COMMAND"]] == events.RoleOperator || n["COMMAND"] == "report") && n["COMMAND"] != "task open":
		next = "list the tasks: effectd task tree"
	case refusal.Code == wire.UnknownTask && next == n.Expand(adviceByCode[refusal.Code]):
		next += n.budgetFlags(err)
	}
	// Suggest `effectd init` only if the user did not specify a directory. If they did, the path is
	// probably mistyped, and creating a new ledger there would hide the mistake.
	if next == clierr.SpecifyDirectory && !e.HasDataFlag() {
		if dir := e.findStateLedger(); dir != "" {
			next = "to use the ledger of effectd guard or effectd wrap, pass --data " + hint.Quote(dir) + "; for another ledger, " + next
		} else if dev.IsClone(DefaultDataDir) { // its ledger may be elsewhere, and a second one would run every key again
			next = DefaultDataDir + " has only rules; " + next + ", or start a ledger for development: effectd dev"
		} else {
			next += "; to create a new ledger, run: effectd init"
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

// isNodeRunning reports whether a node holds the lock of the command's data directory. A command that
// works on a stopped node's files takes the lock too, but publishes no address.
func (e *Env) isNodeRunning() bool {
	if e.Command == nil || e.findFlag("data") == nil {
		return false
	}
	dir := e.findFlag("data").Target.String()
	_, err := nodefile.Read(dir)
	return err == nil && errors.Is(home.Unlocked(dir), home.ErrLocked)
}

// rememberProducer records the requesting producer for use in hints.
func (e *Env) rememberProducer(role events.Role, who connect.Identity) {
	if role == events.RoleProducer {
		e.Producer = events.ActorOf(who.Tenant, who.Principal)
	}
}
