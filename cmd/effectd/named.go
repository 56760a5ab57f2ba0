package main

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// names are what a command was about, by the words that hints have for it: EFFECT, TASK. So
// what to do next can be typed as it is printed.
type names map[string]string

// hintWords are the words of arguments and flags.
var hintWords = map[string]string{"effect": "EFFECT", "task": "TASK", "parent": "PARENT", "operation": "OPERATION", "run": "RUN", "run-id": "RUN", "causal-id": "ID"}

// named is what the command was given, and what became known on the way.
func (e *env) named(x *wire.Effect) names {
	n := names{}
	if e.command != nil {
		n["COMMAND"] = strings.TrimPrefix(e.command.FullPath(), "effectd ")
		for _, v := range e.command.Positional {
			n.take(v)
		}
		for _, f := range e.command.Flags {
			n.take(f.Value)
		}
	}
	if n["EFFECT"] == "" && n["RUN"] != "" && n["ID"] != "" {
		n["EFFECT"] = "--run-id " + n["RUN"] + " --causal-id " + n["ID"]
	}
	if x != nil {
		n.set("EFFECT", string(x.EffectID))
		n.set("TASK", string(x.TaskID))
		n.set("RUN", string(x.RunID))
		n.set("ID", string(x.CausalID))
	}
	if e.producer != "" { // who asked, and may have to become a holder
		n["TENANT/NAME"] = string(e.producer)
	}
	return n
}

func (n names) take(v *kong.Value) {
	if v.Name == "version" && v.Target.Kind() == reflect.Int64 && v.Target.Int() != 0 {
		n["VERSION"] = fmt.Sprintf("v%d", v.Target.Int())
	}
	if word := hintWords[v.Name]; word != "" && v.Target.Kind() == reflect.String {
		n.set(word, v.Target.String())
	}
}

var oneWord = regexp.MustCompile(`^[A-Za-z0-9_./:@%+=,-]+$`)

// set keeps a value as a shell takes it.
func (n names) set(word, value string) {
	if value != "" {
		n[word] = shellWord(value)
	}
}

// shellWord is a value as a shell takes it for one word.
func shellWord(value string) string {
	if oneWord.MatchString(value) {
		return value
	}
	return "'" + strings.ReplaceAll(plain(value), "'", `'\''`) + "'"
}

var hintWord = regexp.MustCompile(`\b(TENANT/NAME|[A-Z]+)\b`)

// in puts the names into a hint; what is not known stays a word.
func (n names) in(hint string) string {
	return hintWord.ReplaceAllStringFunc(hint, func(word string) string {
		if value := n[word]; value != "" {
			return value
		}
		return word
	})
}

// namedBy says which word stands for what a field of a request names.
var namedBy = map[string]string{"effect_id": "EFFECT", "task_id": "TASK", "under": "TASK", "parent": "PARENT", "operation": "OPERATION", "run_id": "RUN"}

// missing adds to a refusal what it is that does not exist.
func (n names) missing(refusal *wire.Error) *wire.Error {
	switch refusal.Code {
	case wire.UnknownEffect, wire.UnknownTask, wire.UnknownOperation, wire.UnknownRun:
	default:
		return refusal
	}
	name := n[namedBy[refusal.Field]]
	if name == "" {
		return refusal
	}
	switch refusal.Code {
	case wire.UnknownTask:
		n["TASK"] = name // the hint is about the missing one, also where that is the parent
	case wire.UnknownOperation:
		name = strings.TrimSpace(name + " " + n["VERSION"])
	}
	said := *refusal
	said.Message += ": " + name
	return &said
}

// refuse says what went wrong, and what to do next.
func (e *env) refuse(err error, refusal *wire.Error) {
	n := e.named(refusal.Effect)
	said := n.missing(refusal)
	e.explain(said, n.in(adviceFor(err, refusal)))
}

// asks remembers for hints who is about to ask.
func (e *env) asks(role events.Role, who identity) {
	if role == events.RoleProducer {
		e.producer = events.ActorOf(who.tenant, who.principal)
	}
}
