package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// Local errors that were combined with [errors.Join] are printed on separate lines, but a line
// break in an error message from the ledger is escaped.
func TestJoinedErrorsPrintOnSeparateLines(t *testing.T) {
	t.Parallel()
	for want, err := range map[string]error{
		"\n  second":       errors.Join(eventlog.ErrUntrusted, errors.New("second")),
		`first\u{a}second`: wire.NewError(wire.LedgerUntrusted, "first\nsecond"),
	} {
		var printed strings.Builder
		e := &Env{Process: OSProcess{}, Err: &printed}
		if e.ReportError(err); !strings.Contains(printed.String(), want) {
			t.Errorf("got %q, want %q in it", &printed, want)
		}
	}
}
