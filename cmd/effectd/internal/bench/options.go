package bench

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"runtime"
	"slices"
	"time"
)

// Options configures a benchmark. Zero values select the defaults.
type Options struct {
	// InFlight lists the concurrency levels to measure. Each level produces one row of results. The
	// default is 1, 64 and 512.
	InFlight []int
	// Duration is how long each pipeline is measured at each concurrency level. The default is 5 s.
	Duration time.Duration
	// WarmUp is how long the workload runs before each measurement begins. The default is 1 s.
	WarmUp time.Duration
	// Dir is the parent of the scratch directories, so it determines which disk is tested. The
	// default is the system's temporary directory.
	Dir string
	// Program is the path of the effectd binary, which runs each node as `effectd serve`. If it is
	// empty, the nodes run in this process, and share its memory settings with the producers.
	Program string
	// Progress is called at the start of each step.
	Progress func(step string, done, total int)

	sent func(*http.Request) // test hook, called on each send
}

// MaxInFlight is the highest concurrency level that can be measured. It equals the number of
// requests that the scratch ledger allows one principal to have in flight.
const MaxInFlight = 4096

const (
	rounds              = 2 // rounds for each pipeline at each concurrency level
	producerConnections = 4 // number of connections that the producer opens
	minDuration         = time.Millisecond
	maxDuration         = 10 * time.Minute
)

// Validate checks the options. If there are several problems, the returned error reports them all.
func (o Options) Validate() error {
	var errs []error
	if slices.ContainsFunc(o.InFlight, func(n int) bool { return n < 1 || n > MaxInFlight }) {
		errs = append(errs, fmt.Errorf("the number of requests in flight must be between 1 and %d", MaxInFlight))
	}
	if d := o.Duration; d != 0 && (d < minDuration || d > maxDuration) {
		errs = append(errs, fmt.Errorf("duration: must be between %v and %v", minDuration, maxDuration))
	}
	if o.WarmUp < 0 || o.WarmUp > maxDuration {
		errs = append(errs, fmt.Errorf("warm-up: must be between 0 and %v", maxDuration))
	}
	return errors.Join(errs...)
}

func (o Options) withDefaults() Options {
	if len(o.InFlight) == 0 {
		o.InFlight = []int{1, 64, 512}
	}
	o.InFlight = slices.Compact(slices.Sorted(slices.Values(o.InFlight)))
	o.Duration = cmp.Or(o.Duration, 5*time.Second)
	o.WarmUp = cmp.Or(o.WarmUp, time.Second)
	if o.Progress == nil {
		o.Progress = func(string, int, int) {}
	}
	return o
}

// withScratchDir runs f in a temporary directory, which it then removes (invariant B3).
func (o Options) withScratchDir(f func(dir string) error) error {
	dir, err := os.MkdirTemp(o.Dir, "effectd-bench-")
	if err != nil {
		return fmt.Errorf("create scratch directory: %w", err)
	}
	defer runtime.GC() // collect this round's garbage so that it does not affect the next round
	return errors.Join(f(dir), os.RemoveAll(dir))
}
