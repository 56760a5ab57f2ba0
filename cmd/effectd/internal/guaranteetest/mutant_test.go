package guaranteetest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// mutatedSections lists the sections in which every guarantee needs a mutant.
var mutatedSections = []string{"At-most-once sending", "Retries", "Replacements", "Returns", "Calls", "Duplicates", "Budgets and authority"}

// A mutant is a change to the source that violates a guarantee. testdata/mutants.yaml describes the
// fields.
type mutant struct{ Guarantee, File, Old, New, Test string }

func readMutants(t *testing.T) (all map[string]mutant) {
	t.Helper()
	readYAML(t, "testdata/mutants.yaml", &all)
	return all
}

// apply returns the mutated text of the mutant's file.
func (m mutant) apply(t *testing.T) string {
	t.Helper()
	source := readFile(t, filepath.Join(root, m.File))
	if n := strings.Count(source, m.Old); n != 1 || m.Old == m.New {
		t.Fatalf("%s contains %q %d times, want once and a different replacement; update testdata/mutants.yaml", m.File, m.Old, n)
	}
	return strings.Replace(source, m.Old, m.New, 1)
}

// citation returns the mutant's guarantee, and the guarantee's citation of the mutant's test.
func (m mutant) citation(t *testing.T, guarantees []guarantee) (guarantee, citation) {
	t.Helper()
	matching := slices.DeleteFunc(slices.Clone(guarantees), func(g guarantee) bool { return !strings.HasPrefix(g.Text, m.Guarantee) })
	if len(matching) != 1 {
		t.Fatalf("%d guarantees start with %q, want 1", len(matching), m.Guarantee)
	}
	g := matching[0]
	i := slices.IndexFunc(g.Tests, func(c citation) bool { return c.dir+"."+c.name == m.Test })
	if i < 0 {
		t.Fatalf("the guarantee %q does not cite %s", m.Guarantee, m.Test)
	}
	return g, g.Tests[i]
}

// Every mutant still applies and names a test that its guarantee cites, and every guarantee about
// sending once, money and authority has a mutant.
func TestMutantsMatchSourceAndGuarantees(t *testing.T) {
	guarantees, mutated := readGuarantees(t), map[string]bool{}
	for name, m := range readMutants(t) {
		t.Run(name, func(t *testing.T) {
			g, _ := m.citation(t, guarantees)
			mutated[g.Text] = true
			m.apply(t)
		})
	}
	for _, section := range mutatedSections {
		if !slices.ContainsFunc(guarantees, func(g guarantee) bool { return g.section == section }) {
			t.Errorf("testdata/guarantees.yaml has no section %q", section)
		}
	}
	for _, g := range guarantees {
		if slices.Contains(mutatedSections, g.section) && !mutated[g.Text] {
			t.Errorf("testdata/mutants.yaml has no mutant for the guarantee %q", g.Text)
		}
	}
}

// Each mutant's test passes without the mutant, and fails with it.
func TestMutantsAreCaught(t *testing.T) {
	tiertest.Soak(t)
	guarantees, mutants, passed := readGuarantees(t), readMutants(t), map[citation]bool{}
	switchDir := t.TempDir()
	overlay, isShared := writeSharedOverlay(t, mutants, filepath.Join(switchDir, "switch"))
	shared := newBuild(t, overlay)
	for _, name := range slices.Sorted(maps.Keys(mutants)) {
		t.Run(name, func(t *testing.T) {
			m := mutants[name]
			_, test := m.citation(t, guarantees)
			if !passed[test] {
				writeFile(t, switchDir, "switch", "")
				if verdict, output := shared.runTest(t, test); verdict != "pass" {
					t.Fatalf("without the mutant, the result of %s is %q, want \"pass\":\n%s", m.Test, verdict, output)
				}
				passed[test] = true
			}
			mutated := shared
			if !isShared[name] {
				mutated = newBuild(t, writeOverlay(t, map[string]string{m.File: m.apply(t)}))
			}
			writeFile(t, switchDir, "switch", name)
			if verdict, output := mutated.runTest(t, test); verdict != "fail" {
				t.Errorf("with the mutant, the result of %s is %q, want \"fail\":\n%s", m.Test, verdict, output)
			}
		})
	}
}

// A build compiles each test binary once, with an overlay.
type build struct {
	dir     string
	overlay string
}

func newBuild(t *testing.T, overlay string) build { return build{dir: t.TempDir(), overlay: overlay} }

// runTest runs one test in its own tier. The overlay is passed in GOFLAGS, so that it also applies to
// the programs that the test builds.
func (b build) runTest(t *testing.T, test citation) (verdict, output string) {
	t.Helper()
	goCommand := func(arguments ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "go", arguments...)
		cmd.Dir = filepath.Join(root, test.dir)
		cmd.Env = append(cmd.Environ(), "RAPID_NOFAILFILE=true", "RAPID_SHRINKTIME=1ms", "EFFECTD_TEST_SEED=",
			"GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+b.overlay,
			"GOGC=400") // the compiler is faster with more memory
		return cmd
	}
	binary := filepath.Join(b.dir, test.tier+"-"+strings.ReplaceAll(test.dir, "/", "-")+".test")
	if _, err := os.Stat(binary); err != nil {
		if out, err := goCommand("test", "-c", "-vet=off", "-tags="+test.tier, "-o", binary).CombinedOutput(); err != nil {
			return "not run", fmt.Sprintf("%s%v", out, err)
		}
	}
	cmd := goCommand("tool", "test2json", binary, "-test.v=test2json", "-test.failfast", "-test.timeout=10m", "-test.run=^"+test.name+"$")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	events, err := cmd.Output()
	verdict, output = parseVerdict(events, test.name)
	return verdict, fmt.Sprint(output, &stderr, err)
}

// parseVerdict returns the result of a test from the output of `go test -json`: "pass", "fail",
// "skip", "panic" or "not run". A timeout is a panic. Neither counts as a failure, because neither
// shows that the test checks anything.
func parseVerdict(events []byte, test string) (verdict, output string) {
	verdict = "not run"
	var text strings.Builder
	for line := range bytes.Lines(events) {
		var e struct{ Action, Test, Output string }
		if json.Unmarshal(line, &e) != nil {
			continue
		}
		text.WriteString(e.Output)
		if strings.HasPrefix(e.Output, "panic: ") || strings.HasPrefix(e.Output, "fatal error: ") || strings.Contains(e.Output, "[rapid] panic") {
			verdict = "panic"
		}
		if verdict != "panic" && e.Test == test && slices.Contains([]string{"pass", "fail", "skip"}, e.Action) {
			verdict = e.Action
		}
	}
	return verdict, text.String()
}

func TestOnlyAFailedCheckIsAFailure(t *testing.T) {
	const failed = `{"Action":"fail","Test":"TestA"}` + "\n"
	for events, want := range map[string]string{
		failed:                             "fail",
		`{"Action":"skip","Test":"TestA"}`: "skip",
		`{"Action":"fail","Test":"TestB"}`: "not run",
		`{"Action":"build-fail"}` + "\n" + `{"Action":"fail"}`:                                "not run",
		`{"Action":"output","Test":"TestA","Output":"panic: test timed out"}` + "\n" + failed: "panic",
		failed + `{"Action":"output","Output":"panic: runtime error"}`:                        "panic",
	} {
		if got, _ := parseVerdict([]byte(events), "TestA"); got != want {
			t.Errorf("verdict for %s = %q, want %q", events, got, want)
		}
	}
}
