package words

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// The values come from the source, so that a new one must get words, or be listed here as no cause.
func TestEveryCauseHasWords(t *testing.T) {
	noCause := strings.Fields(`approval_denied withdrawn revoked task_closed run_cancelled reissued
		classified reconciled operator_established reported
		response_lost timeout adapter_error dispatcher_lost unclassified_response shutdown`)
	for file, typeName := range map[string]string{"wire/attention.go": "AttentionCause", "wire/notdone.go": "events.Reason", "effect.go": "Reason"} {
		source, err := os.ReadFile("../../events/" + file)
		if err != nil {
			t.Fatal(err)
		}
		declared := regexp.MustCompile(`\s`+typeName+` += "(\w+)"`).FindAllStringSubmatch(string(source), -1)
		if len(declared) == 0 {
			t.Errorf("%s declares no %s, want some", file, typeName)
		}
		for _, m := range declared {
			if causes[wire.AttentionCause(m[1])] == "" && !slices.Contains(noCause, m[1]) {
				t.Errorf("the cause %q has no words, want some", m[1])
			}
		}
	}
}
