package monitor_test

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
)

const (
	day = 24 * time.Hour
	gib = 1 << 30
)

// A simulatedStore is sampled every ten minutes. Its usage is a function of its age in days.
type simulatedStore struct {
	size     int64
	turnover time.Duration
	used     func(days float64) float64
}

// run returns the age of the first warning, the age at which the store is full, and the last forecast.
// It stops after the given number of days. An age is -1 if it was not reached.
func (s simulatedStore) run(t *testing.T, days float64) (warned, full float64, last *monitor.Forecast) {
	const step = 10 * time.Minute
	var g monitor.Growth
	warned = -1
	for age := 0.0; age < days; age += float64(step) / float64(day) {
		used := int64(s.used(age))
		if used >= s.size {
			return warned, age, last
		}
		g = g.Add(step, used)
		if len(g) > 400 {
			t.Fatalf("the history has %d samples on day %.0f, want at most 400", len(g), age)
		}
		f, exists := g.Forecast(monitor.Store{Used: used, Room: s.size - used, LastPart: s.size / 10, Turnover: s.turnover})
		last = nil
		if exists {
			last = &f
		}
		if exists && f.Left <= f.Notice && warned < 0 {
			warned = age
		}
	}
	return warned, -1, last
}

func clamp(x, low, high float64) float64 { return min(max(x, low), high) }

func TestStoreThatFillsWarnsInTime(t *testing.T) {
	for name, c := range map[string]struct {
		simulatedStore
		least, most float64 // the notice in days
	}{
		"steadily in 50 days": {simulatedStore{size: 50 * gib, used: func(d float64) float64 { return d * gib }}, 4.9, 5.1},
		"steadily in a year":  {simulatedStore{size: 365 * gib, used: func(d float64) float64 { return d * gib }}, 13.9, 14.1},
		"by a nightly batch":  {simulatedStore{size: 200 * gib, used: func(d float64) float64 { return math.Floor(d) * gib }}, 11, 17},
		"by a weekly batch":   {simulatedStore{size: 30 * gib, used: func(d float64) float64 { return math.Floor(d/7) * gib }}, 7, 21},
		"by a runaway of two days": {simulatedStore{size: 1000 * gib, used: func(d float64) float64 {
			return d*gib + max(0, d-100)*450*gib
		}}, 1, 2},
		"although old contents are removed": {simulatedStore{size: 100 * gib, turnover: 30 * day, used: func(d float64) float64 {
			return min(d, 30)*gib + max(0, d-60)*gib
		}}, 9, 14.1},
	} {
		warned, full, _ := c.run(t, 400)
		if notice := full - warned; warned < 0 || notice < c.least || notice > c.most {
			t.Errorf("%s: warned on day %.1f, full on day %.1f; want a notice of %g to %g days", name, warned, full, c.least, c.most)
		}
	}
}

func TestStoreThatHasStoppedGrowingHasNoDate(t *testing.T) {
	noise := rand.New(rand.NewPCG(1, 2))
	for name, s := range map[string]simulatedStore{
		"nearly full and idle": {size: 100 * gib, used: func(float64) float64 { return 99 * gib }},
		"one jump":             {size: 100 * gib, used: func(d float64) float64 { return 50*gib + clamp((d-40)*1000, 0, 1)*45*gib }},
		"one batch of 6 hours": {size: 100 * gib, used: func(d float64) float64 { return 50*gib + clamp((d-40)*4, 0, 1)*10*gib }},
		"steady turnover": {size: 100 * gib, turnover: 30 * day, used: func(d float64) float64 {
			return min(d, 30)*2.5*gib + noise.Float64()*gib
		}},
	} {
		if warned, _, last := s.run(t, 100); warned >= 0 || last != nil {
			t.Errorf("%s: warned on day %.1f, forecast = %+v; want neither", name, warned, last)
		}
	}
	slow := simulatedStore{size: 100 * gib, turnover: 30 * day, used: func(d float64) float64 { return d * gib }}
	if _, _, last := slow.run(t, 20); last != nil {
		t.Errorf("forecast = %+v, want none beyond the turnover", last)
	}
}

// Seconds of growth on a disk that is nearly full must not be extrapolated over days.
func TestShortHistoryGivesShortNotice(t *testing.T) {
	var g monitor.Growth
	for second := range int64(60) {
		g = g.Add(time.Second, second<<20)
	}
	f, exists := g.Forecast(monitor.Store{Room: 40 * gib, LastPart: 100 * gib})
	if !exists || f.Left.Round(time.Minute) != (40960*time.Second).Round(time.Minute) || f.Notice > time.Hour {
		t.Errorf("forecast = %+v, want 11 hours left, and no warning yet", f)
	}
}
