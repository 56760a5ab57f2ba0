package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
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

// set keeps a value as a shell takes it.
func (n names) set(word, value string) {
	if value != "" {
		n[word] = shellWord(value)
	}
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
	next := adviceFor(err, refusal)
	// A directory that the user named is mistyped, and a new ledger there would hide that.
	if next == clierr.NameDirectory && !e.namesDirectory() {
		next += "; to make a new ledger: effectd init"
	}
	e.explain(said, !errors.As(err, new(*wire.Error)), n.in(next))
}

// namesDirectory reports whether a flag or the environment specifies the data directory.
func (e *env) namesDirectory() bool {
	return e.getenv("EFFECTD_DATA") != "" || slices.ContainsFunc(e.given, func(f *kong.Flag) bool { return f.Name == "data" })
}

// asks remembers for hints who is about to ask.
func (e *env) asks(role events.Role, who connect.Identity) {
	if role == events.RoleProducer {
		e.producer = events.ActorOf(who.Tenant, who.Principal)
	}
}

// What to do next can be typed as it is printed: commands in it get the flags by which the user of this
// one has said which ledger is meant, and who asks.

// naming are these flags.
var naming = []string{"data", "config", "anchor", "as", "nats", "nkey", "tls-ca"}

// namedWith finds them on a command line. The directory that join makes is none to go on in until it is made.
func namedWith(path []*kong.Path) (given []*kong.Flag) {
	joins := slices.ContainsFunc(path, func(p *kong.Path) bool { return p.Command != nil && p.Command.Name == "join" })
	for _, p := range path {
		if p.Flag != nil && !p.Resolved && slices.Contains(naming, p.Flag.Name) && !slices.Contains(given, p.Flag) && !(joins && p.Flag.Name == "data") {
			given = append(given, p.Flag)
		}
	}
	return given
}

// usedBy are the commands that one role uses. All others are for several, or need no user.
var usedBy = map[string]events.Role{
	"submit": events.RoleProducer, "prepare": events.RoleProducer, "admit": events.RoleProducer, "withdraw": events.RoleProducer,
	"run cancel": events.RoleProducer, "run finish": events.RoleProducer, "mcp": events.RoleProducer,
	"pending": events.RoleApprover, "approve": events.RoleApprover, "deny": events.RoleApprover,
	"task open": events.RoleOperator, "task close": events.RoleOperator, "revoke": events.RoleOperator, "reconcile": events.RoleOperator,
	"settle": events.RoleOperator, "acknowledge": events.RoleOperator, "ledger confirm-clock": events.RoleOperator,
	"ledger upgrade": events.RoleOperator, "payload shred": events.RoleOperator,
	"policy show": events.RoleAuditor, "watch": events.RoleAuditor, "verify": events.RoleAuditor, "replay": events.RoleAuditor,
	"diff": events.RoleAuditor, "export": events.RoleAuditor, "witness": events.RoleAuditor,
}

var commandInText = regexp.MustCompile(`\beffectd(?: [a-z][a-z-]*)+`)

// typed completes the commands in a text for people. Lines that a difference of two files adds or takes
// away stay as they are.
func (e *env) typed(text string) string {
	if len(e.given) == 0 {
		return text
	}
	var said strings.Builder
	done := 0
	for _, at := range commandInText.FindAllStringIndex(text, -1) {
		line := strings.TrimSpace(text[strings.LastIndexByte(text[:at[0]], '\n')+1 : at[0]])
		command, length := commandNamed(text[at[0]:at[1]])
		if command == nil || strings.HasPrefix(line, "+") || strings.HasPrefix(line, "-") {
			continue
		}
		end := at[0] + length
		said.WriteString(text[done:end] + e.flagsFor(command, text[end:]))
		done = end
	}
	return said.String() + text[done:]
}

// commandNamed is the command that a text begins with, and how long its name is; nil if there is none.
func commandNamed(text string) (*kong.Node, int) {
	words := strings.Split(text, " ")
	parser, err := newParser(&cli{}, onlyCommand(words[1])...)
	if err != nil {
		return nil, 0
	}
	node := parser.Model.Node
	length := len(words[0])
	for _, word := range words[1:] {
		i := slices.IndexFunc(node.Children, func(n *kong.Node) bool { return n.Name == word })
		if i < 0 {
			break
		}
		node, length = node.Children[i], length+1+len(word)
	}
	if node.DefaultCmd != nil {
		node = node.DefaultCmd
	}
	if !node.Leaf() {
		return nil, 0
	}
	return node, length
}

// flagsFor are the flags that a command needs beside those that follow it in a text.
func (e *env) flagsFor(command *kong.Node, follows string) (flags string) {
	follows, _, _ = strings.Cut(follows, "effectd ")
	follows, _, _ = strings.Cut(follows, ";")
	if strings.HasPrefix(follows, " --help") {
		return ""
	}
	role := usedBy[command.Path()]
	another := role != "" && role != e.role()
	for _, f := range e.given {
		takes := func(g *kong.Flag) bool { return g.Name == f.Name && ofUser(g) == ofUser(f) }
		switch {
		case strings.Contains(follows, "--"+f.Name) || !slices.ContainsFunc(command.Flags, takes) || f.Name == "as" && another:
		case f.Name == "nkey" && another:
			flags += " --nkey FILE"
		default:
			flags += " --" + f.Name + " " + shellWord(f.Target.String())
		}
	}
	return flags
}

// ofUser tells the flags by which users reach a ledger from those of a node of the same name.
func ofUser(f *kong.Flag) bool { return f.Group != nil && f.Group.Key == where }

// role is that of who asks, as far as the command line tells.
func (e *env) role() events.Role {
	for _, f := range e.given {
		name := f.Target.String()
		switch f.Name {
		case "as":
			name = name[strings.LastIndexByte(name, '/')+1:]
		case "nkey":
			name = strings.TrimSuffix(filepath.Base(name), filepath.Ext(name))
		default:
			continue
		}
		switch role := events.Role(name); role { // init names a user of each role like it
		case events.RoleProducer, events.RoleApprover, events.RoleOperator, events.RoleAuditor:
			return role
		}
	}
	return usedBy[e.command.Path()]
}
