package root

import (
	"cmp"
	"io/fs"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
)

// completionCmd prints a shell completion script.
type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"Shell to print the script for: ${enum}."`
}

// Run implements the command.
func (c *completionCmd) Run(e *cli.Env) error {
	name := map[string]string{"bash": "effectd.bash", "zsh": "_effectd", "fish": "effectd.fish"}[c.Shell]
	text, err := fs.ReadFile(e.Bundled, "completion/"+name)
	if err != nil {
		return err
	}
	e.Printf("%s", strings.TrimSuffix(string(text), "\n"))
	return nil
}

// completeCmd is the hidden command that the shell completion scripts call. Its arguments are the
// words that follow "effectd" on the command line, and the last one is the word to complete.
//
// The command prints one candidate per line, followed by a tab and a description. The special line
// ":files" tells the shell to complete file names.
type completeCmd struct {
	Words []string `arg:"" optional:""`
}

// Run implements the command.
func (c *completeCmd) Run(e *cli.Env) error {
	parser, err := NewParser(&Commands{})
	if err != nil {
		return err
	}
	for _, s := range Completions(parser.Model.Node, c.Words) {
		e.Printf("%s", strings.TrimSuffix(s.Word+"\t"+s.help, "\t"))
	}
	return nil
}

// A Suggestion is a completion candidate.
type Suggestion struct{ Word, help string }

var fileSuggestion = Suggestion{Word: ":files"}

// Completions returns the candidates for the last word of a command line.
func Completions(at *kong.Node, words []string) []Suggestion {
	if len(words) == 0 {
		words = []string{""}
	}
	typed, before := words[len(words)-1], words[:len(words)-1]
	if len(before) > 0 && before[0] == "help" {
		before = before[1:]
	}
	var value *kong.Flag // the flag whose value comes next
	arguments, given := 0, map[string]bool{}
	for _, word := range before {
		switch child := findChild(at, word); {
		case value != nil:
			value = nil
		case strings.HasPrefix(word, "-"):
			flag := findFlag(at, word)
			if flag == nil {
				continue
			}
			given[flag.Name] = true
			if !flag.IsBool() && !strings.Contains(word, "=") {
				value = flag
			}
		case child != nil:
			at = child
		default:
			arguments++
		}
	}
	var all []Suggestion
	switch {
	case value != nil:
		all = valueSuggestions(value.Value)
	case strings.HasPrefix(typed, "-"):
		all = flagSuggestions(at, given)
	case len(at.Children) > 0:
		for _, child := range at.Children {
			if !child.Hidden {
				all = append(all, Suggestion{child.Name, child.Help})
			}
		}
	case arguments < len(at.Positional):
		all = valueSuggestions(at.Positional[arguments])
	}
	return slices.DeleteFunc(all, func(s Suggestion) bool { return s != fileSuggestion && !strings.HasPrefix(s.Word, typed) })
}

func findChild(at *kong.Node, word string) *kong.Node {
	for _, child := range at.Children {
		if child.Name == word {
			return child
		}
	}
	return nil
}

// findFlag looks up a flag by name in the command and its parent commands. It returns nil if there
// is no such flag.
func findFlag(at *kong.Node, word string) *kong.Flag {
	name, _, _ := strings.Cut(word, "=")
	for _, group := range at.AllFlags(true) {
		for _, flag := range group {
			isAlias := strings.HasPrefix(name, "--") && slices.Contains(flag.Aliases, name[2:])
			if name == "--"+flag.Name || isAlias || flag.Short != 0 && name == "-"+string(flag.Short) {
				return flag
			}
		}
	}
	return nil
}

// flagSuggestions returns the flags that are not yet set or that can be repeated.
func flagSuggestions(at *kong.Node, given map[string]bool) (all []Suggestion) {
	for _, group := range at.AllFlags(true) {
		for _, flag := range group {
			if !given[flag.Name] || cli.IsRepeatable(flag) {
				all = append(all, Suggestion{"--" + flag.Name, flag.Help})
			}
		}
	}
	return all
}

// valueSuggestions returns the known values of a flag or an argument.
func valueSuggestions(v *kong.Value) (all []Suggestion) {
	if v.Enum == "" {
		if v.Tag.Type == "" && v.Tag.PlaceHolder != "DIR" && !strings.Contains(cmp.Or(v.Tag.PlaceHolder, v.Name), "FILE") {
			return nil
		}
		return []Suggestion{fileSuggestion}
	}
	for _, word := range v.EnumSlice() {
		if word != "" {
			all = append(all, Suggestion{Word: word})
		}
	}
	return all
}
