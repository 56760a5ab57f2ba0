package e2e

import (
	"cmp"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/root"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// The parser accepts every command line of the last release's manual, apart from the accepted breaks
// in .ci/last-release.
func TestCommandsOfLastReleaseParse(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	var commit string
	var breaks []string
	for line := range strings.Lines(readFile(t, repoDir+"/.ci/last-release")) {
		switch kind, value, _ := strings.Cut(strings.TrimSpace(line), " "); kind {
		case "commit":
			commit = value
		case "command":
			breaks = append(breaks, value)
		}
	}
	manual, err := exec.Command("git", "-C", repoDir, "grep", "-h", "", commit, "--", "README.md",
		"docs/start", "docs/concepts", "docs/guides", "docs/operations", "docs/reference").Output()
	if err != nil {
		t.Skipf("the repository's history lacks the manual of %s: %v", commit, err)
	}
	commands := findManualCommands(string(manual))
	for _, s := range commands {
		isAccepted := slices.ContainsFunc(breaks, s.matches)
		if err := s.check(); err != nil && !isAccepted {
			t.Errorf("effectd %.120s: error = %v, want none", s.text, err)
		}
	}
	if len(commands) < 400 {
		t.Errorf("found %d commands, want at least 400", len(commands))
	}
	t.Logf("checked %d commands", len(commands))
}

func TestWrongCommandsOfManualAreFound(t *testing.T) {
	t.Parallel()
	for page, want := range map[string]string{
		"Run `effectd setle`.":                                               "no such command",
		"Run `list\n--status unknown`.":                                      "unknown flag",
		"```sh\neffectd task close\n```":                                     "expected",
		"```sh\nID=$(effectd list --nothing | head -1)\n```":                 "unknown flag",
		"```sh\neffectd pause --reason \"a; $B\" \\\n  --nothing # why\n```": "unknown flag",
		"```text\n$ effectd get EFFECT [--nothing]\n```":                     "unknown flag",
	} {
		commands := findManualCommands(page)
		if len(commands) != 1 {
			t.Errorf("commands of %q = %v, want one", page, commands)
		} else if err := commands[0].check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error = %v, want %q", page, err, want)
		}
	}
}

// matches reports whether the command begins with the first word of pattern, and has the others in any order.
func (s suggestion) matches(pattern string) bool {
	words, wanted := strings.Fields(strings.ReplaceAll(s.text, "=", " ")), strings.Fields(pattern)
	return words[0] == wanted[0] && !slices.ContainsFunc(wanted, func(word string) bool { return !slices.Contains(words, word) })
}

const manualWord = `(?:'[^']*'|"[^"]*"|[^\s|;&<>#()'"])+`

// manualNonCommands are output, a list of flags, and a placeholder for several flags.
var manualNonCommands = []string{"serves", "submit --from --replace", "guard CHOICES"}

var (
	manualCodePattern = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$|`([^`]+)`")
	// manualCommandPattern matches a command up to the next shell operator or comment.
	manualCommandPattern = regexp.MustCompile(`(?m)(?:^ *|[$|;&] |\(|sudo (?:-u \w+ )?|\w=\S+ )effectd ([a-z-]+(?: +` + manualWord + `)*)`)
	manualWordPattern    = regexp.MustCompile(manualWord)
	alternativePattern   = regexp.MustCompile(`\b\|[\w-]+`)
	expansionPattern     = regexp.MustCompile(`\$\((?:[^()]|\([^()]*\))*\)|\$\{.*?\}|\$\w+`)
	continuationPattern  = regexp.MustCompile(`\s*\\\n\s*`)
	bareCommandPattern   = regexp.MustCompile(`^([a-z]+)( [a-z]+)? --[a-z]`)
)

// findManualCommands returns the command lines in the code blocks and spans of Markdown. Only those of
// an sh block must be complete. A span may leave out "effectd" if it has a flag.
func findManualCommands(markdown string) (all []suggestion) {
	for _, m := range manualCodePattern.FindAllStringSubmatch(markdown, -1) {
		language, code, span := m[1], continuationPattern.ReplaceAllString(m[2], " "), strings.Join(strings.Fields(m[3]), " ")
		if bare := bareCommandPattern.FindStringSubmatch(span); bare != nil {
			if _, isUnknown := root.RestrictToCommand(bare[1]).(*root.Commands); !isUnknown {
				span = "effectd " + span
			}
		}
		code += strings.ReplaceAll(span, `\|`, "|")
		// A substitution is an argument, and can contain a command of its own.
		code = expansionPattern.ReplaceAllString(code, "VALUE") + "\n" + strings.Join(expansionPattern.FindAllString(code, -1), "\n")
		if language != "sh" {
			code = alternativePattern.ReplaceAllString(strings.NewReplacer("[", "", "]", "").Replace(code), "")
		}
		for _, command := range manualCommandPattern.FindAllStringSubmatch(code, -1) {
			text := manualWordPattern.ReplaceAllStringFunc(strings.TrimSuffix(command[1], " 2"), unquoteWord)
			s := suggestion{text: text, isValue: true, isInstruction: language == "sh"}
			if !slices.Contains(all, s) && !slices.ContainsFunc(manualNonCommands, s.matches) {
				all = append(all, s)
			}
		}
	}
	return all
}

// unquoteWord returns a word that needs no quotes.
func unquoteWord(word string) string {
	return cmp.Or(strings.NewReplacer(`'`, "", `"`, "", " ", "_", "\n", "_").Replace(word), `""`)
}
