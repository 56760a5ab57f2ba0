package devmode

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

func TestDraftCompilesWithAndWithoutItsCost(t *testing.T) {
	for _, c := range []struct {
		name    events.OperationName
		payload string
		exposes []string
		timeout time.Duration
	}{
		{"refund", `{"order":"secret","cents":5,"rate":0.5,"inner":{"n":1}}`, []string{"cents", "rate"}, time.Minute},
		{"007", `{"command":["secret"]}`, nil, time.Hour},
		{"null", `{"command":"secret"}`, nil, time.Minute},
		{"-", `{"":1,"a\nb":1,"1":1,"a, \"b\\]: #":1,"größe":1,"no":1,"total-cents":1}`, []string{"1", `a, "b\]: #`, "größe", "no", "total-cents"}, time.Minute},
	} {
		draft := Draft(c.name, events.Raw(c.payload))
		if strings.Contains(draft, "secret") {
			t.Errorf("the file has a value of the payload, want none:\n%s", draft)
		}
		if got, want := describeExposure(events.Raw(c.payload)), cmp.Or(strings.Join(c.exposes, ", "), "no arguments")+"."; !strings.HasSuffix(got, want) {
			t.Errorf("notice = %q, want it to end with %q", got, want)
		}
		for units, text := range []string{draft, strings.Replace(draft, "# cost:\n# ", "cost:\n", 1)} {
			got, err := operation.Propose("", []byte(text))
			if err != nil {
				t.Fatalf("error = %v, want a valid file:\n%s", err, text)
			}
			if got.Name != c.name || !slices.Equal(got.Exposes, c.exposes) || got.Timeout != c.timeout || len(got.Units) != units {
				t.Errorf("want %s with exposes %q, timeout %v and %d units, got:\n%s", c.name, c.exposes, c.timeout, units, text)
			}
		}
	}
}

func TestDraftCompilesWithItsCommentedSettings(t *testing.T) {
	text := Draft("refund", events.Raw(`{}`))
	for _, key := range []string{"not_found_is_conclusive: true", "settling_window: ", "declines_expected: true", "pause_after_unknown: 5"} {
		if !strings.Contains(text, "# "+key) {
			t.Errorf("the file lacks the comment %q", key)
		}
		text = strings.Replace(text, "# "+key, key, 1)
	}
	if _, err := operation.Propose("", []byte(text)); err != nil {
		t.Errorf("error = %v, want a valid file:\n%s", err, text)
	}
}

// Invariant V3.
func TestWithVersionKeepsAllOtherBytes(t *testing.T) {
	for _, file := range []string{
		"\ufeff# version: 9\r\nname: a9\r\nversion:   @ # was 9\r\nadapter: {kind: caller}",
		"description: |\n  version: 9\nname: a\nadapter: {kind: caller}\nversion:\n  @\n",
		`{"timeout": "9s", "name": "a", "version": @, "adapter": {"kind": "caller"}}`,
	} {
		got, _ := withVersion([]byte(strings.Replace(file, "@", "9", 1)), 9, 10)
		if want := strings.Replace(file, "@", "10", 1); string(got) != want {
			t.Errorf("file = %q, want %q", got, want)
		}
	}
}
