package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
)

// The manual page contains every command, flag and exit code.
func TestManPageListsAllCommandsFlagsAndExitCodes(t *testing.T) {
	t.Parallel()
	page := effectd(t, "man").want(t, 0).out
	parser, err := newParser(&cli{})
	if err != nil {
		t.Fatal(err)
	}
	// section returns the text between a heading and the next one.
	section := func(heading string) string {
		_, text, _ := strings.Cut(page, heading)
		text, _, _ = strings.Cut(text, "\n.S")
		return text
	}
	for _, command := range parser.Model.Leaves(true) {
		own := section(`.SS "` + escapeRoff(strings.TrimPrefix(command.Summary(), "effectd ")) + `"`)
		if !strings.Contains(own, escapeRoff(command.Help)) {
			t.Errorf("the page has no section for %s with its help text", command.Path())
		}
		for _, flag := range command.Flags {
			text, item := own, `.B "`+escapeRoff(flag.String())+"\"\n"+`\&`+escapeRoff(flag.Help)
			if flag.Group != nil && flag.Group.Key == connectionGroup {
				text, item = section(`.SH "COMMON FLAGS"`), `.B "`+escapeRoff(flag.String())+`"`
			}
			if !strings.Contains(text, item) {
				t.Errorf("the page does not describe --%s for %s", flag.Name, command.Path())
			}
		}
	}
	for code, means := range exitDescriptions {
		if !strings.Contains(section(`.SH "EXIT STATUS"`), fmt.Sprintf(".B \"%d\"\n\\&%s", code, escapeRoff(means))) {
			t.Errorf("exit code %d is missing, want %q", code, means)
		}
	}
}

// groff formats the manual page without warnings.
func TestManualRendersWithoutWarnings(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	page := effectd(t, "man").want(t, 0).out
	groff, err := exec.LookPath("groff")
	skipUnless(t, err == nil, "groff")
	cmd := exec.Command(groff, "-man", "-ww", "-z")
	cmd.Stdin = strings.NewReader(page)
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestCompletionSuggestsExpectedWords(t *testing.T) {
	t.Parallel()
	parser, err := newParser(&cli{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		words []string
		want  string
	}{
		{[]string{"li"}, "list"},
		{[]string{"help", "set"}, "settle"},
		{[]string{"task", "cl"}, "close"},
		{[]string{"--json", "task", "cl"}, "close"},
		{[]string{"task", "open", "--parent", "list", "--hol"}, "--holder"},
		{[]string{"list", "--sta"}, "--state"},
		{[]string{"list", "--state", "un"}, "unknown"},
		{[]string{"list", "--state=settled", "--sta"}, ""},
		{[]string{"run", "finish", "run-7", "can"}, "cancelled"},
		{[]string{"completion", ""}, "bash zsh fish"},
		{[]string{"receipt", "--nkey", ""}, ":files"},
		{[]string{"compl"}, "completion"}, // the hidden `complete` command is not suggested
		{[]string{"nothing", "of", "this"}, ""},
	} {
		var got []string
		for _, s := range completions(parser.Model.Node, c.words) {
			got = append(got, s.word)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%q: %q, want %q", c.words, got, c.want)
		}
	}
}

// Each shell's completion script calls effectd and offers the returned candidates.
func TestShellCompletionScripts(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := t.TempDir()
	writeFileInDir(t, dir, "a file", "")
	for _, c := range []struct{ shell, ask, files string }{
		{"bash", `source <(effectd completion bash); COMP_WORDS=(effectd task cl); COMP_CWORD=2; _effectd; printf '%s\n' "${COMPREPLY[@]}"`,
			`source <(effectd completion bash); COMP_WORDS=(effectd get --nkey "a "); COMP_CWORD=3; _effectd; printf '%s\n' "${COMPREPLY[@]}"`},
		{"fish", `effectd completion fish | source; complete -C "effectd task cl"`, `effectd completion fish | source; complete -C "effectd get --nkey a"`},
		{"zsh", `autoload -U compinit; compinit -u -D; source <(effectd completion zsh); _describe() { print -l "${(@P)2}" }; words=(effectd task cl); CURRENT=3; _effectd`,
			`autoload -U compinit; compinit -u -D; source <(effectd completion zsh); _files() { print -l a* }; words=(effectd get --nkey a); CURRENT=4; _effectd`},
	} {
		t.Run(c.shell, func(t *testing.T) {
			shell, err := exec.LookPath(c.shell)
			skipUnless(t, err == nil, c.shell)
			for ask, want := range map[string]string{c.ask: "close", c.files: "a file"} {
				cmd := exec.Command(shell, "-c", ask)
				cmd.Dir = dir
				cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(effectdBinaryPath(t))+":"+os.Getenv("PATH"), "HOME="+dir)
				out, err := cmd.CombinedOutput()
				if lines := strings.Split(string(out), "\n"); err != nil || !slices.ContainsFunc(lines, func(l string) bool { return strings.HasPrefix(strings.ReplaceAll(l, `\`, ""), want) }) || len(lines) != 2 {
					t.Errorf("%v\n%s\n%s", err, ask, out)
				}
			}
		})
	}
}

// The output of `effectd version` includes whatever build information is available.
func TestVersionIncludesBuildInfo(t *testing.T) {
	t.Parallel()
	settings := []debug.BuildSetting{{Key: "vcs.revision", Value: "abc"}, {Key: "vcs.time", Value: "2026-03-17T12:00:00Z"}, {Key: "vcs.modified", Value: "true"}}
	for _, c := range []struct {
		info *debug.BuildInfo
		want string
	}{
		{nil, ", "},
		{&debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}, ", "},
		{&debug.BuildInfo{Main: debug.Module{Version: "v0.2.0"}}, " (v0.2.0), "},
		{&debug.BuildInfo{Main: debug.Module{Version: "v0.2.0+dirty"}, Settings: settings}, " (commit abc, 2026-03-17T12:00:00Z, modified), "},
	} {
		b := newBuildInfo(c.info)
		if want := "effectd " + b.Version + c.want + b.Go + ", " + b.Platform; b.String() != want {
			t.Errorf("%s, want %s", b, want)
		}
	}
	said := decodeJSON[buildInfo](t, effectd(t, "--version", "--json").want(t, 0))
	if said.Version == "" || said.Go == "" || said.Platform == "" {
		t.Errorf("%+v", said)
	}
}
