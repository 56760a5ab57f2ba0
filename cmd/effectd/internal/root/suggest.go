package root

import (
	"slices"
	"strings"
	"sync"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
)

// allCommands returns a shared parser for looking up commands. It must not be used for parsing.
var allCommands = sync.OnceValues(func() (*kong.Kong, error) { return NewParser(&Commands{}) })

// synonyms lists, for a word that people type, the words that effectd may use instead, best first.
var synonyms = map[string][]string{
	"list": {"tree", "show", "status"}, "ls": {"list", "tree"}, "search": {"list"}, "find": {"list"},
	"show": {"get", "status", "list"}, "get": {"show", "status", "list"}, "info": {"get", "show", "status", "list"},
	"describe": {"get", "show", "list"}, "view": {"get", "show", "list"}, "inspect": {"get", "show", "list"}, "status": {"get", "show"},
	"create": {"open", "add", "import", "submit"}, "new": {"open", "add", "import", "submit"}, "add": {"open", "import"},
	"send": {"submit"}, "request": {"submit"}, "requeue": {"retry"}, "exec": {"submit"},
	"update": {"amend", "apply"}, "edit": {"amend", "apply"}, "set": {"amend", "apply"}, "change": {"amend"}, "extend": {"amend"},
	"delete": {"remove", "close", "retire", "shred"}, "del": {"remove", "close", "retire", "shred"}, "rm": {"remove", "close", "retire", "shred"},
	"remove": {"close", "retire", "shred"}, "disable": {"remove", "retire"}, "cancel": {"close", "revoke"}, "finish": {"close"}, "end": {"close", "finish"},
	"validate": {"check"}, "lint": {"check"}, "reload": {"apply"}, "load": {"apply"}, "pull": {"fetch"},
	"accept": {"approve"}, "allow": {"approve"}, "sign": {"approve"}, "reject": {"deny"}, "refuse": {"deny"}, "decline": {"deny"},
	"resolve": {"settle"}, "resend": {"reconcile"}, "ack": {"acknowledge"}, "unpause": {"resume"}, "timeline": {"history"},
	"start": {"serve"}, "server": {"serve"}, "up": {"serve"}, "setup": {"init"}, "restore": {"recover"}, "backup": {"export"},
	"login": {"console"}, "signin": {"console"}, "ui": {"console"}, "web": {"console"}, "dashboard": {"console"},
	"log": {"watch"}, "logs": {"watch"}, "tail": {"watch"}, "events": {"watch"}, "audit": {"verify"}, "health": {"doctor"}, "check": {"doctor"},
	"spend": {"report"}, "cost": {"report"}, "costs": {"report"}, "approvals": {"pending"}, "inbox": {"pending"},
}

// nounCommands maps the nouns that people type to the command or group for them. Effects have no
// group, because their commands are at the top level.
var nounCommands = map[string]string{
	"effect": "", "effects": "", "tasks": "task", "budget": "task", "budgets": "task", "users": "user", "approver": "user", "approvers": "user",
	"operations": "operation", "op": "operation", "ops": "operation", "policies": "policy", "key": "keys", "runs": "run", "node": "ledger",
}

// ExactSuggestions holds the cases that the two tables above do not cover.
var ExactSuggestions = map[string]string{
	"status": "ledger status", "info": "ledger status", "whoami": "user list", "token": "user token", "token create": "user token",
	"token delete": "user remove-token", "token revoke": "user remove-token", "passkey": "user invite", "user login": "console",
	"run list": "list", "approval list": "pending", "list approvals": "pending", "list pending": "pending",
	"operation add": "policy apply", "operation create": "policy apply", "operation apply": "policy apply",
}

// explainUnknownCommand returns an error that names the command that the user probably meant, or nil
// if the arguments name a command that exists, or there is no good guess. It never runs the guess.
func explainUnknownCommand(typed []string) error {
	args := slices.DeleteFunc(slices.Clone(typed), func(a string) bool { return a == "--json" })
	if i := slices.IndexFunc(args, func(a string) bool { return strings.HasPrefix(a, "-") }); i >= 0 {
		args = args[:i]
	}
	parser, err := allCommands()
	if err != nil || len(args) == 0 {
		return nil //nolint:nilerr // the caller reports the original error
	}
	meant, length := GuessCommand(parser.Model.Node, args)
	if meant == nil {
		return nil
	}
	flags := cli.Sanitize(cli.FormatTypedFlags(meant, typed))
	if flags != "" {
		flags += " " // keeps the question mark out of the last value
	}
	return clierr.Usage(`there is no command "`+cli.Sanitize(strings.Join(args[:length], " "))+`"`, "did you mean effectd "+meant.Path()+flags+"? "+meant.Help)
}

// GuessCommand returns the command that the first words probably mean, and the number of those words.
func GuessCommand(root *kong.Node, args []string) (meant *kong.Node, length int) {
	for n := min(len(args), 2); n > 0; n-- {
		if path, found := ExactSuggestions[strings.Join(args[:n], " ")]; found {
			meant = root
			for word := range strings.FieldsSeq(path) {
				meant = findChild(meant, word)
			}
			return meant, n
		}
	}
	first, second := args[0], append(args, "")[1]
	if group := findGroup(root, first); group != nil {
		switch child := findChild(group, second); {
		case group.Name == first && (child != nil || second == ""):
			return nil, 0
		case second == "":
			return findVerb(group, "list"), 1
		}
		return findVerb(group, second), 2
	}
	if group := findGroup(root, second); group != nil {
		meant = findVerb(group, first)
		if meant != nil { // the verb comes first, as in "create task"
			return meant, 2
		}
	}
	if findChild(root, first) != nil {
		return nil, 0
	}
	meant = findVerb(root, first)
	if meant != nil {
		return meant, 1
	}
	for _, word := range append([]string{first}, synonyms[first]...) { // the group is missing, as in "amend"
		if all := slices.DeleteFunc(root.Leaves(true), func(n *kong.Node) bool { return n.Name != word }); len(all) == 1 {
			return all[0], 1
		}
	}
	return nil, 0
}

// findGroup returns the group of commands that a noun refers to, or nil.
func findGroup(root *kong.Node, noun string) *kong.Node {
	if name, found := nounCommands[noun]; found && name == "" {
		return root
	} else if found {
		noun = name
	}
	if group := findChild(root, noun); group != nil && !group.Leaf() {
		return group
	}
	return nil
}

// findVerb returns the command of a group that has the given name or a synonym of it, or nil.
func findVerb(group *kong.Node, verb string) *kong.Node {
	for _, word := range append([]string{verb}, synonyms[verb]...) {
		if child := findChild(group, word); child != nil && child.Leaf() {
			return child
		}
	}
	return nil
}
