package renewal

import (
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// newReader returns a reader of the secrets TOKEN, which is renewed, and FIXED, which is not. Both
// have the value that was last passed to `set`.
func newReader() (r *Reader, set func(string)) {
	var file atomic.Value
	return &Reader{IsRenewed: func(name string) bool { return name == "TOKEN" }, Source: func(name string) (string, error) {
		if value := file.Load().(string); value != "" && (name == "TOKEN" || name == "FIXED") {
			return value, nil
		}
		return "", os.ErrNotExist
	}}, func(value string) { file.Store(value) }
}

// A file that is replaced in several steps is read once it is complete (invariants N1 and N2).
func TestReaderWaitsForCompleteValue(t *testing.T) {
	const old, renewed = "old-0123456789ab", "new-0123456789ab"
	for name, c := range map[string]struct {
		steps []string
		pause time.Duration
		want  string
		wait  time.Duration // the longest acceptable wait
	}{
		"unchanged":         {steps: []string{old}, want: old},
		"renamed":           {steps: []string{renewed}, want: renewed, wait: pollInterval},
		"truncated":         {steps: []string{"", renewed}, pause: time.Second, want: renewed, wait: time.Second + 3*pollInterval},
		"half written":      {steps: []string{renewed[:8], renewed}, pause: time.Second, want: renewed, wait: time.Second + 3*pollInterval},
		"written in pieces": {steps: []string{renewed[:13], renewed[:14], renewed[:15], renewed}, pause: pollInterval - 1, want: renewed, wait: 4 * pollInterval},
		"shorter":           {steps: []string{"short"}, want: "short", wait: gracePeriod},
		"removed":           {steps: []string{""}, wait: gracePeriod},
	} {
		t.Run(name, func(t *testing.T) {
			tiertest.Bubble(t, func(t *testing.T) {
				r, set := newReader()
				set(old)
				r.Read("TOKEN")
				set(c.steps[0])
				go func() {
					for _, step := range c.steps[1:] {
						time.Sleep(c.pause)
						set(step)
					}
				}()
				for _, limit := range []time.Duration{c.wait, 0} {
					began := time.Now()
					if got, err := r.Read("TOKEN"); got != c.want || (err != nil) != (c.want == "") || time.Since(began) > limit {
						t.Errorf("read %q, %v after %v, want %q within %v", got, err, time.Since(began), c.want, limit)
					}
				}
			})
		})
	}
}

func TestFirstReadWaitsForCompleteValue(t *testing.T) {
	const old, renewed = "old-0123456789ab\n", "new-0123456789ab"
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/TOKEN", []byte(old), 0o600); err != nil {
		t.Fatal(err)
	}
	tiertest.Bubble(t, func(t *testing.T) {
		r, set := newReader()
		r.Sizes = FileSizes(dir)
		set(renewed[:8])
		defer time.AfterFunc(time.Second, func() { set(renewed) }).Stop()
		if got, err := r.Read("TOKEN"); got != renewed {
			t.Errorf("read %q, %v, want %q", got, err, renewed)
		}
	})
}

func TestOtherSecretsAreNotWaitedFor(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		r, set := newReader()
		began := time.Now()
		for _, want := range []string{"", "a-long-first-value", "short", ""} {
			set(want)
			if got, _ := r.Read("FIXED"); got != want || time.Since(began) != 0 {
				t.Errorf("read %q after %v, want %q at once", got, time.Since(began), want)
			}
		}
	})
}

// The most recent values stay available for scrubbing (invariant N3).
func TestFormerValuesAreRemembered(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		r, set := newReader()
		for i := range 100 {
			set(fmt.Sprintf("token-%03d", i))
			r.Read("TOKEN")
		}
		for i := range operation.MaxFormerSecrets + 1 {
			want := fmt.Sprintf("token-%03d", 98-i)
			if i == operation.MaxFormerSecrets {
				want = ""
			}
			if got, _ := r.Read(operation.FormerSecret("TOKEN", i)); got != want {
				t.Errorf("former value %d = %q, want %q", i, got, want)
			}
		}
	})
}
