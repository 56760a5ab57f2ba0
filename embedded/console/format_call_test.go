package console

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

func TestUnknownCallIsExplained(t *testing.T) {
	if got := explainUnknown(events.ReasonReported); !strings.Contains(got, "producer") {
		t.Errorf("explanation = %q, want a sentence about the producer", got)
	}
}
