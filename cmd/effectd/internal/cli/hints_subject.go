package cli

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// A subject has the names that the hints for an error refer to. A name is empty if it is not known,
// and a suggested command then has a placeholder.
type subject struct {
	env *Env
	err error

	command                                    string // without the program's name
	effect, task, parent, operation, run, step string
	version                                    int64
	// shortTask lacks an amount of the unit. It can be an ancestor that the holder of task cannot read.
	shortTask, unit string
}

// newSubject takes the names from the command line and, if x is not nil, from that effect.
func (e *Env) newSubject(err error, x *wire.Effect) subject {
	s := subject{env: e, err: err}
	if e.Command != nil {
		s.command = strings.TrimPrefix(e.Command.FullPath(), "effectd ")
		for _, v := range e.Command.Positional {
			s.readArgument(v)
		}
		for _, f := range e.Command.Flags {
			s.readArgument(f.Value)
		}
	}
	if x != nil {
		s.effect, s.task = cmp.Or(string(x.EffectID), s.effect), cmp.Or(string(x.TaskID), s.task)
		s.run, s.step = cmp.Or(string(x.RunID), s.run), cmp.Or(display.OriginalCausalID(x), s.step)
	}
	return s
}

func (s *subject) readArgument(v *kong.Value) {
	if v.Name == "version" && v.Target.Kind() == reflect.Int64 {
		s.version = v.Target.Int()
	}
	names := map[string]*string{"effect": &s.effect, "task": &s.task, "parent": &s.parent, "operation": &s.operation,
		"run": &s.run, "run-id": &s.run, "step": &s.step}
	if name, value := names[v.Name], reflect.Indirect(v.Target); name != nil && value.Kind() == reflect.String {
		*name = cmp.Or(value.String(), *name)
	}
}

// isNamedByStep reports whether only a run and a step identify the effect.
func (s subject) isNamedByStep() bool { return s.effect == "" && s.run != "" && s.step != "" }

// addEffect adds the arguments that name the effect.
func (s subject) addEffect(c hint.Command) hint.Command {
	if s.isNamedByStep() {
		return s.addStep(c)
	}
	return c.With("%s", cmp.Or(s.effect, "EFFECT"))
}

// AddEffect adds the arguments that name x or, if that is nil, the effect of the command line.
func (e *Env) AddEffect(c hint.Command, x *wire.Effect) hint.Command {
	return e.newSubject(nil, x).addEffect(c)
}

func (s subject) addStep(c hint.Command) hint.Command {
	return c.With("--run-id %s --step %s", cmp.Or(s.run, "RUN"), cmp.Or(s.step, "STEP"))
}

// createsEffect reports whether the command names a run for a new effect. That run need not exist, so
// `unknown_run` then means that it belongs to another user.
func (s subject) createsEffect() bool { return s.command == "submit" || s.command == "prepare" }

// nameOfField returns the command's value for a field of its request, or "".
func (s subject) nameOfField(field string) string {
	return map[string]string{"effect_id": s.effect, "task_id": s.task, "under": s.task, "parent": s.parent,
		"operation": s.operation, "run_id": s.run}[field]
}

// describeMissing returns the name of the object that a not-found error is about, quoted, or "".
func (s subject) describeMissing(refusal *wire.Error) string {
	isMissing := isAbsence(refusal.Code) || refusal.Code == wire.UnknownOperation
	isForeignRun := refusal.Code == wire.UnknownRun && s.createsEffect()
	switch name := s.nameOfField(refusal.Field); {
	case !isMissing, isForeignRun, refusal.Request != nil:
		return ""
	case refusal.Field == "effect_id" && s.isNamedByStep():
		return FormatStepFlags(s.run, s.step)
	case name == "":
		return ""
	case refusal.Code == wire.UnknownOperation && s.version != 0:
		return fmt.Sprintf("%s v%d", hint.Quote(name), s.version)
	default:
		return hint.Quote(name)
	}
}

// addMissingObjectName adds the name of the missing object to a not-found error.
func (s subject) addMissingObjectName(refusal *wire.Error, isReplacement bool) *wire.Error {
	name := s.describeMissing(refusal)
	if name == "" {
		return refusal
	}
	detailed := *refusal
	detailed.Message += ": " + name
	if isReplacement || refusal.DueTo != "" { // the message goes on about the old request, or the log
		detailed.Message = name + ": " + refusal.Message
	}
	return &detailed
}
