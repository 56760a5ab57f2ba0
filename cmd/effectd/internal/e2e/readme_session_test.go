package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/nodefile"
)

// varyingPattern matches the IDs, times and durations that differ between two runs of a command.
var varyingPattern = regexp.MustCompile(`\b[0-9A-Z]{26}\b|(\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\d(\.\d+Z)?|\b[\d.]+ (ms|s|m)\b( \d+ s\b)?`)

// findMissingLine returns the first line that a page shows and the output lacks, or "". The lines
// must be in order, and "…" stands for any text.
func findMissingLine(shown, output string) string {
	normalize := func(line string) string {
		return strings.Join(strings.Fields(varyingPattern.ReplaceAllString(line, "*")), " ")
	}
	printed := strings.Split(output, "\n")
	for line := range strings.Lines(shown) {
		if line == "…\n" {
			continue
		}
		pattern := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(normalize(line)), "…", ".*") + "$")
		i := slices.IndexFunc(printed, func(p string) bool { return pattern.MatchString(normalize(p)) })
		if i < 0 {
			return line
		}
		printed = printed[i+1:]
	}
	return ""
}

func TestShownOutputIsComparedWithoutIDsAndTimes(t *testing.T) {
	t.Parallel()
	const shown = "03:54:15 stored 01MBCTY10ZFFG0F4QQH5AEQ516  +6 ms  at 7.0\n…\nby …, once\n"
	for output, want := range map[string]string{
		"11:00:01 stored 01MBCTY116TKBA766M16C5H8T8 +1.2 s at 7.0\nmore\nby vm, once\n": "",
		"11:00:01 stored 01MBCTY116TKBA766M16C5H8T8 +1 ms at 8.0\nby vm, once\n":        "03:54:15 stored 01MBCTY10ZFFG0F4QQH5AEQ516  +6 ms  at 7.0\n",
		"by vm, once\n11:00:01 stored 01MBCTY116TKBA766M16C5H8T8 +1 ms at 7.0\n":        "by …, once\n",
	} {
		if got := findMissingLine(shown, output); got != want {
			t.Errorf("missing line of %q = %q, want %q", output, got, want)
		}
	}
}

// checkReadmeProducer repeats the request of the Go producer that the README's session has built and run.
func checkReadmeProducer(t *testing.T, dir, readme string) {
	t.Helper()
	const source = repoDir + "/docs/nats/submit"
	if shown := extractCodeBlocks(readme, "go"); len(shown) != 1 || !isExcerptOf(readFile(t, source+"/main.go"), shown[0]) {
		t.Errorf("the README's Go code = %q, want one excerpt of %s", shown, source)
	}
	var node nodefile.Info
	readJSON(t, filepath.Join(dir, "effectd-data", "node.json"), &node)
	cmd := exec.CommandContext(t.Context(), filepath.Join(dir, "submit"))
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "NATS_URL="+node.NATSURL)
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), `"outcome":"succeeded"`) || !strings.Contains(string(out), `"repeat":true`) {
		t.Errorf("the producer printed %s (%v), want a success that is a repeat", out, err)
	}
}
