package monitor

import (
	"cmp"
	"slices"
	"time"
)

const (
	// maxWindow has a week in each of its thirds, so that a weekly rhythm does not affect an estimate.
	maxWindow = 21 * day
	minWindow = 6 * time.Second
	// The gap between two samples is at most their age divided by samplesPerAge.
	samplesPerAge = 16
	// maxEstimate is how far ahead a date for space can be.
	maxEstimate = 10 * 365 * day
	// maxExtrapolation limits a warning's notice to a multiple of the window in which growth was seen.
	maxExtrapolation = 30
)

// A Growth is the history of the bytes that a store uses, oldest first. It has a few hundred samples
// at most. Only the time in which the node was running counts, so a stop does not look like the end
// of the growth, and a step of the clock has no effect.
type Growth []Sample

// A Sample is the usage of a store after it had been observed for some time.
type Sample struct {
	MS   int64 `json:"ms"`
	Used int64 `json:"used"`
}

func (s Sample) at() time.Duration { return time.Duration(s.MS) * time.Millisecond }

// Add returns the history with a sample that was taken some time after the last one. It reuses the
// memory of g.
func (g Growth) Add(elapsed time.Duration, used int64) Growth {
	if len(g) == 0 {
		return Growth{{Used: used}}
	}
	newest := Sample{g[len(g)-1].MS + max(1, elapsed.Milliseconds()), used}
	g = append(g, newest)
	for newest.at()-g[1].at() > maxWindow {
		g = g[1:]
	}
	kept := g[:1]
	for i := 1; i < len(g)-1; i++ {
		if gap := g[i+1].MS - kept[len(kept)-1].MS; gap > (newest.MS-g[i+1].MS)/samplesPerAge {
			kept = append(kept, g[i])
		}
	}
	return append(kept, newest)
}

// usedAt interpolates between the samples.
func (g Growth) usedAt(at time.Duration) float64 {
	i, _ := slices.BinarySearchFunc(g, at, func(s Sample, at time.Duration) int { return cmp.Compare(s.at(), at) })
	if i == 0 || i == len(g) {
		return float64(g[min(i, len(g)-1)].Used)
	}
	a, b := g[i-1], g[i]
	return float64(a.Used) + float64(b.Used-a.Used)*float64(at-a.at())/float64(b.at()-a.at())
}

// rate returns the bytes per second of the slowest third of the latest window. A burst touches at
// most two thirds, and a store that has stopped growing has no growth in the last one.
func (g Growth) rate(window time.Duration) float64 {
	now, third := g[len(g)-1].at(), window/3
	a, b, c, d := g.usedAt(now-3*third), g.usedAt(now-2*third), g.usedAt(now-third), g.usedAt(now)
	return min(b-a, c-b, d-c) / third.Seconds()
}

// A Store is a measurement of something that fills up.
type Store struct {
	Kind       string
	Used, Room int64
	// LastPart is the room that is left when the part of the store's life begins in which it warns.
	LastPart int64
	// Turnover is the time after which the store's old contents are removed, or 0 if they are not.
	// The present growth cannot go on for longer.
	Turnover time.Duration
}

// A Forecast estimates when a store has no room left.
type Forecast struct {
	Kind   string
	Left   time.Duration
	Notice time.Duration // how long before the end the warning begins
	Window time.Duration // the period whose growth is extrapolated
}

// Forecast returns the earliest end that a window of the history supports, if there is one. The three
// longest windows always count. A shorter one counts if it has used up a quarter of the room, so that
// a runaway is noticed, but an ordinary batch is not.
//
// The longest window covers the history, up to [maxWindow], and each further one is half as long. The
// shortest is an eighth of the longest, but at least [minWindow] and at most an hour. For example,
// suppose that after three idle weeks, a batch of two hours writes 1 GiB and leaves 10 GiB. The short
// windows give a date in 20 hours, which is more than three times their length away, so none counts.
//
// The notice is a part of the store's life, which is the longer of two times: from an empty store
// to the date at that growth, and from the first sample to the date. `archive_space` warns for a
// fifth of the former, and a small disk for its last 128 MiB, up to a quarter.
func (g Growth) Forecast(s Store) (f Forecast, exists bool) {
	if len(g) == 0 || s.Room <= 0 {
		return f, false
	}
	observed := g[len(g)-1].at()
	longest := min(observed-g[0].at(), maxWindow)
	for window := longest; window >= max(minWindow, min(longest/8, time.Hour)); window /= 2 {
		rate := g.rate(window)
		if float64(s.Room) > rate*cmp.Or(s.Turnover, maxEstimate).Seconds() {
			continue
		}
		timeFor := func(bytes int64) time.Duration {
			return time.Duration(min(float64(bytes)/rate, maxEstimate.Seconds()) * float64(time.Second))
		}
		left := timeFor(s.Room)
		if window < longest/4 && left > 3*window || exists && left >= f.Left {
			continue
		}
		notice := min(max(timeFor(s.LastPart), noticeFor(observed+left)), maxNotice, maxExtrapolation*window)
		f, exists = Forecast{Kind: s.Kind, Left: left, Notice: notice, Window: window}, true
	}
	return f, exists
}
