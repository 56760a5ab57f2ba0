package devmode

import (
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
		timeout time.Duration
	}{
		{"refund", `{"order":"secret","cents":5,"rate":0.5,"inner":{"n":1}}`, time.Minute},
		{"007", `{"command":["secret"]}`, time.Hour},
		{"null", `{"command":"secret"}`, time.Minute},
		{"-", `{"":1,"a\nb":1,"1":1,"a, \"b\\]: #":1,"größe":1,"no":1,"total-cents":1}`, time.Minute},
	} {
		draft := Draft(c.name, events.Raw(c.payload))
		if strings.Contains(draft, "secret") {
			t.Errorf("the file has a value of the payload, want none:\n%s", draft)
		}
		for units, text := range []string{draft, strings.Replace(draft, "# cost:\n# ", "cost:\n", 1)} {
			got, err := operation.Propose("", []byte(text))
			if err != nil {
				t.Fatalf("error = %v, want a valid file:\n%s", err, text)
			}
			if got.Name != c.name || len(got.Exposes) > 0 || got.Payload != operation.PayloadProtected || got.Timeout != c.timeout || len(got.Units) != units {
				t.Errorf("want %s with every field hidden, timeout %v and %d units, got:\n%s", c.name, c.timeout, units, text)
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
	if c, err := operation.Propose("", []byte(text)); err != nil || c.Refusals(events.NewestLogFormat) != nil {
		t.Errorf("error = %v, want a file that can be registered:\n%s", err, text)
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
