package words

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestToolCallLayout(t *testing.T) {
	for arguments, want := range map[string]string{
		`{"content":"a\n\tb","options":{"mode":1},"path":"x"}`:       "path=x; options.mode=1; content:|a|\tb",
		`{"n":9007199254740993,"m":1.10,"e":1E400}`:                  "n=9007199254740993; m=1.10; e=1E400",
		`{"edits":[{"newText":"a\nc","oldText":"a\nb"}],"path":"x"}`: "path=x; edits[0].oldText → newText:| a|-b|+c",
		`{"old_string":"a","new_string":""}`:                         "old_string → new_string:|-a",
		`{"search":"a","replace":"a\n"}`:                             "search → replace:| a|+",
		`{"older":"a","newer":"b","old":1,"new":"1"}`:                "older=a; newer=b; old=1; new=1",
		`{"a":{"old":"x"},"b":{"new":"y"},"a.new":"z"}`:              `a.old=x; b.new=y; "a.new"=z`,
		`{"path":"x "}`:             "path:|x ",
		`{"path":"x","path":"y"}`:   `value={"path":"x","path":"y"}`,
		`{"path":"x"} {"path":"y"}`: `value={"path":"x"} {"path":"y"}`,
		`{"path":"\ud800"}`:         `value={"path":"\ud800"}`,
	} {
		c := NewToolCall(events.CanonicalOf(wire.GuardedCall{Arguments: arguments, ArgumentsSHA256: events.DigestBytes(nil)}), true)
		var parts []string
		for _, f := range c.Fields {
			parts = append(parts, f.Label+"="+f.Value)
		}
		for _, b := range c.Blocks {
			text := b.Label + ":"
			for _, line := range b.Lines {
				text += "|" + line.Mark + line.Text
			}
			parts = append(parts, text)
		}
		if got := strings.Join(parts, "; "); got != want {
			t.Errorf("layout of %s = %q, want %q", arguments, got, want)
		}
	}
}

// Both texts can be rebuilt from a diff, even if the search reaches its depth limit.
func TestDiffHidesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		draw := func(name string) string {
			n := rapid.IntRange(0, 400).Draw(t, "lines")
			return strings.Join(rapid.SliceOfN(rapid.SampledFrom([]string{"", "a", "b", "c", "-", "+", "\r"}), n, n).Draw(t, name), "\n")
		}
		before, after := draw("before"), draw("after")
		for skipped, want := range map[string]string{"+": before, "-": after} {
			var lines []string
			for _, line := range diffLines(before, after) {
				if line.Mark != skipped {
					lines = append(lines, line.Text)
				}
			}
			if got := strings.Join(lines, "\n"); got != want {
				t.Fatalf("text without the %s lines = %q, want %q", skipped, got, want)
			}
		}
	})
}

func TestToolCallSummary(t *testing.T) {
	for exposed, want := range map[string]string{
		`{"content":"some words","path":"x"}`: "path x, content some words",
		`{"script":"cd x\n\tmake"}`:           "script cd x make",
		`{}`:                                  "",
	} {
		if got := NewToolCall(events.Raw(exposed), false).Summary(); got != want {
			t.Errorf("summary of %s = %q, want %q", exposed, got, want)
		}
	}
}
