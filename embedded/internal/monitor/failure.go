package monitor

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A Failure describes an operation whose recent sends have all failed.
type Failure struct {
	Operation events.OperationName
	Sends     int64 // consecutive failed sends
	Since     events.Instant
	Detail    string // description of the most recent failure
}

// Failing returns the operations whose recent sends have all failed, according to the log. The
// operation that has been failing longest comes first.
func Failing(s *aggregate.State, now events.Instant) (all []Failure) {
	for name, f := range s.Head().FailingAt(now) {
		if f.Status >= 400 { // an HTTP status, not an exit code
			f.Detail = "the service responded with " + formatHTTPStatus(f.Status)
		}
		all = append(all, Failure{name, f.Sends, f.Since, f.Detail})
	}
	slices.SortFunc(all, func(a, b Failure) int {
		return cmp.Or(cmp.Compare(a.Since, b.Since), cmp.Compare(a.Operation, b.Operation))
	})
	return all
}

func formatHTTPStatus(status int64) string {
	if text := http.StatusText(int(status)); text != "" {
		return strconv.FormatInt(status, 10) + " " + text
	}
	return strconv.FormatInt(status, 10)
}
