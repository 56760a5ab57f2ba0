package e2e

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/node"
	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/events/wire"
)

// Every command that the source suggests, as a value or in a string, is accepted by the parser.
func TestSuggestedCommandsParse(t *testing.T) {
	t.Parallel()
	count, results := 0, map[suggestion]error{}
	for _, source := range collectSourceTexts(t) {
		for _, s := range findSuggestions(source) {
			count++
			if _, isChecked := results[s]; !isChecked {
				results[s] = s.check()
			}
			if err := results[s]; err != nil {
				t.Errorf("%s: effectd %.90q: error = %v, want none", source.place, s.text, err)
			}
		}
	}
	if count < 800 {
		t.Errorf("found %d suggested commands, want at least 800", count)
	}
}

// The source does not show the whole of a command that names the caller's effect.
func TestAdviceForEveryCodeParses(t *testing.T) {
	t.Parallel()
	count := 0
	for _, args := range [][]string{{"get", "E"}, {"get", "--run-id", "r", "--step", "s"}, {"task", "get", "task-1"}} {
		e, printed := newEnvOf(t, args...)
		for code := range wire.Codes() {
			e.ReportError(wire.NewError(code, "refused"))
		}
		for _, s := range findSuggestions(sourceText{text: printed.String(), isGo: true}) {
			count++
			if err := s.check(); err != nil {
				t.Errorf("after %q: effectd %.90q: error = %v, want none", args, s.text, err)
			}
		}
	}
	if count < 150 {
		t.Errorf("found %d suggested commands, want at least 150", count)
	}
}

func TestWrongSuggestionsAreFound(t *testing.T) {
	t.Parallel()
	for source, want := range map[string]string{
		`"run: effectd setle EFFECT"`:                                   "no such command",
		`"see effectd task extend TASK"`:                                "no such command",
		`"effectd list --status unknown shows them"`:                    "unknown flag",
		`"run effectd list " + "--state lost, and wait"`:                "must be one of",
		`"run: effectd list --state"`:                                   "expected",
		`"run: effectd get EFFECT --timeout soon"`:                      "--timeout",
		`fmt.Sprintf("run: effectd task get %s TASK", id)`:              "unexpected argument",
		`"run: effectd task close"`:                                     "expected",
		`"run: effectd settle " + id + " --outcome OUTCOME"`:            "--source",
		`hint.New("task list", "")`:                                     "no such command",
		`hint.New("pending", "%s", id)`:                                 "unexpected argument",
		`hint.New("dismiss", "%s", id)`:                                 "--reason",
		`hint.New("retry", "%s", id).With("--to-task TASK")`:            "requires --replace",
		`func() { c := hint.New("list", ""); c = c.With("--nothing") }`: "unknown flag",
	} {
		var all error
		for _, text := range findGoTexts(t, "wrong.go", "package p; var _ = "+source) {
			for _, s := range findSuggestions(text) {
				all = errors.Join(all, s.check())
			}
		}
		if all == nil || !strings.Contains(all.Error(), want) {
			t.Errorf("%s: error = %v, want %q", source, all, want)
		}
	}
}

// A suggestion is the text that follows "effectd ". Unless it is a value, prose may follow the command.
type suggestion struct {
	text    string
	isValue bool
	// isInstruction is set if the reader is told to run the command, so that it must be complete. Other
	// texts may only mention a command or some of its flags.
	isInstruction bool
}

var (
	programPattern     = regexp.MustCompile(`(?:^|[^\w./-])effectd ([a-z])`)
	instructionPattern = regexp.MustCompile(`(\b[Rr]un:?|[a-z)]:) "?$`)
	// unknownCommandPattern tells a misspelled command from a sentence about effectd, by its arguments.
	unknownCommandPattern = regexp.MustCompile(`^[a-z-]+( [a-z-]+)? (--|[A-Z]{3,}\b)`)
	// endPattern matches the punctuation or shell syntax that ends a command.
	endPattern         = regexp.MustCompile("[;\n)`<|\\\\]|[.,:?](\\s|$|" + computed + ")| [(>#[]| \"\\$|\"([ .,;'`]|$)")
	argumentPattern    = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)
	placeholderPattern = regexp.MustCompile(`\b[A-Z][A-Z_]*\b|…|` + computed)
	// furtherArgumentsPattern matches a word that computed arguments follow, with their own spaces.
	furtherArgumentsPattern = regexp.MustCompile(`^(.*?[^-=/])` + computed + `+$`)
	prosePattern            = regexp.MustCompile(`^[a-z']+$`)
)

func findSuggestions(source sourceText) (all []suggestion) {
	for _, at := range programPattern.FindAllStringSubmatchIndex(source.text, -1) {
		before, text := source.text[:at[2]-len("effectd ")], source.text[at[2]:]
		if end := endPattern.FindStringIndex(text); end != nil && !source.isValue {
			text = text[:end[0]]
		}
		s := suggestion{text, source.isValue, source.isValue || source.isGo && instructionPattern.MatchString(before)}
		first, _, _ := strings.Cut(strings.ReplaceAll(text, computed, " "), " ")
		_, isUnknown := root.RestrictToCommand(first).(*root.Commands)
		looksLikeCommand := s.isInstruction || unknownCommandPattern.MatchString(text)
		isSentence := !s.isValue && (slices.Contains(sentenceWords, first) || isUnknown && !looksLikeCommand)
		if !isSentence && !slices.Contains(otherTexts, text) {
			all = append(all, s)
		}
	}
	return all
}

// sentenceWords follow "effectd" in sentences that look like instructions, or in a container's command.
var sentenceWords = []string{"and", "did", "has", "in", "on", "displays", "effectd"}

// otherTexts are not suggestions.
var otherTexts = []string{"payload digest"} // labels a derived key

// check parses the command, with sample values in place of its placeholders.
func (s suggestion) check() error {
	words := argumentPattern.FindAllString(s.text, -1)
	anyText := kong.MapperFunc(func(c *kong.DecodeContext, target reflect.Value) error { _, err := c.Scan.PopValue("file"); return err })
	parser, err := root.NewParser(root.RestrictToCommand(strings.Trim(words[0], computed)), node.ExampleOption(os.DirFS(repoDir+"/cmd/effectd")),
		kong.NamedMapper("existingfile", anyText), kong.NamedMapper("existingdir", anyText), kong.NamedMapper("existinglocation", anyText))
	if err != nil {
		return err
	}
	args, isComplete, err := s.toArguments(parser.Model.Node, words)
	if err != nil {
		return err
	}
	if isComplete {
		_, err = parser.Parse(args)
		return err
	}
	traced, err := kong.Trace(parser, args)
	if err != nil {
		return err
	}
	return traced.Error
}

// toArguments returns the words that belong to the command, and whether no argument may be missing.
func (s suggestion) toArguments(command *kong.Node, words []string) (args []string, isComplete bool, err error) {
	isComplete = s.isInstruction
	for i, word := range words {
		if m := furtherArgumentsPattern.FindStringSubmatch(word); m != nil {
			words[i], isComplete = m[1], false
		}
	}
	for len(words) > 0 && !command.Leaf() {
		i := slices.IndexFunc(command.Children, func(child *kong.Node) bool { return child.Name == words[0] })
		if i < 0 {
			break
		}
		command, args, words = command.Children[i], append(args, words[0]), words[1:]
	}
	switch {
	case command.DefaultCmd != nil:
		command = command.DefaultCmd
	case command.Leaf():
	case len(words) == 0 && !isComplete, len(words) > 0 && (words[0] == computed || words[0] == "--help"):
		return nil, false, nil
	default:
		return nil, false, errors.New("there is no such command")
	}
	positional := command.Positional
	for len(words) > 0 {
		word := words[0]
		words = words[1:]
		switch {
		case word == "--":
			return append(append(args, word), "program"), isComplete, nil
		case word == "--help", word == "...", word == "…", strings.HasPrefix(word, "--"+computed):
			return args, false, nil
		case strings.HasPrefix(word, "-"):
			name, value, hasValue := strings.Cut(word, "=")
			flag := findFlag(command, name)
			hasOptionalValue := flag != nil && flag.IsBool() && flag.Target.Kind() != reflect.Bool
			if hasOptionalValue && len(words) > 0 && placeholderPattern.MatchString(words[0]) {
				words = words[1:]
			}
			if flag == nil || flag.IsBool() {
				args = append(args, word)
				continue
			}
			if !hasValue && len(words) > 0 {
				value, hasValue, words = words[0], true, words[1:]
			}
			if !hasValue && !isComplete {
				continue
			}
			if !hasValue {
				return append(args, name), true, nil
			}
			if value, err = sampleValue(flag.Value, value); err != nil {
				return nil, false, err
			}
			args = append(args, name, value)
		case s.isProse(word, positional, words):
			describesArguments := word == "with" || word == "on"
			return args, isComplete && !describesArguments, nil
		case len(positional) > 0:
			value, err := sampleValue(positional[0], word)
			if err != nil {
				return nil, false, err
			}
			args = append(args, value)
			if !positional[0].IsCumulative() {
				positional = positional[1:]
			}
		case word == computed && !s.isValue: // flags
			isComplete = false
		default:
			args = append(args, word)
		}
	}
	return args, isComplete, nil
}

// isProse reports whether a word continues the sentence, instead of being the next positional argument.
func (s suggestion) isProse(word string, positional []*kong.Value, following []string) bool {
	if s.isValue || !prosePattern.MatchString(word) {
		return false
	}
	if len(positional) == 0 {
		return true
	}
	isLastArgument := s.isInstruction && len(following) == 0
	return !isLastArgument && !positional[0].EnumMap()[word]
}

func findFlag(command *kong.Node, name string) *kong.Flag {
	for _, flag := range slices.Concat(command.AllFlags(false)...) {
		if name == "--"+flag.Name || name == "-"+string(flag.Short) {
			return flag
		}
	}
	return nil
}

// sampleValue returns a value that v accepts in place of a placeholder. Fixed text is returned unchanged.
func sampleValue(v *kong.Value, text string) (string, error) {
	text = strings.Trim(text, `'"`)
	hasPlaceholder := placeholderPattern.MatchString(text)
	switch {
	case v.Enum != "" && hasPlaceholder:
		return slices.Max(v.EnumSlice()), nil
	case v.Enum != "" && !v.IsSlice() && !v.EnumMap()[text]:
		return "", fmt.Errorf("%s must be one of %s", v.ShortSummary(), v.Enum)
	case !hasPlaceholder:
		return text, nil
	}
	for _, sample := range []string{"x", "1", "1h", "x=1", "x=1/day"} {
		if v.Parse(kong.Scan(sample), reflect.New(v.Target.Type()).Elem()) == nil {
			v.Set = false
			return sample, nil
		}
	}
	return "", fmt.Errorf("%s accepts no sample value", v.ShortSummary())
}
