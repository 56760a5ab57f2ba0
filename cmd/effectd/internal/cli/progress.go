package cli

import (
	"io"
	"sync"
	"time"

	"github.com/vbauerster/mpb/v8"
	"github.com/vbauerster/mpb/v8/decor"

	"github.com/effectd/effectd/events/base/duration"
)

// A Progress displays one progress bar per long-running job, but only if the output is a terminal.
// It is safe for concurrent use.
type Progress struct {
	mu   sync.Mutex
	out  io.Writer
	all  *mpb.Progress
	bars map[string]*mpb.Bar
}

// NewProgress returns a set of progress bars that are drawn on out.
func NewProgress(out io.Writer) *Progress { return &Progress{out: out, bars: map[string]*mpb.Bar{}} }

// UpdateBar updates the bar with the given label.
func (p *Progress) UpdateBar(label string, done, total uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all == nil {
		p.all = mpb.New(mpb.WithOutput(p.out), mpb.WithWidth(40))
	}
	bar := p.bars[label]
	if bar == nil {
		began := time.Now()
		left := func(s decor.Statistics) string {
			if elapsed := time.Since(began); elapsed >= time.Second && s.Current > 0 && s.Current < s.Total {
				return ", " + FormatTimeLeft(elapsed, uint64(s.Current), uint64(s.Total))
			}
			return ""
		}
		bar = p.all.AddBar(0, mpb.BarRemoveOnComplete(),
			mpb.PrependDecorators(decor.Name(label+" ")),
			mpb.AppendDecorators(decor.CountersNoUnit("%d of %d"), decor.Any(left)))
		p.bars[label] = bar
	}
	bar.SetTotal(int64(total), false)
	bar.SetCurrent(int64(done))
	if done >= total {
		bar.SetTotal(int64(total), true)
		delete(p.bars, label)
	}
}

// FormatTimeLeft estimates the rest of a job from its rate so far. `done` must be above zero.
func FormatTimeLeft(elapsed time.Duration, done, total uint64) string {
	left, unit := time.Duration(float64(elapsed)*float64(total-done)/float64(done)), time.Second
	if left > 2*time.Minute {
		unit = time.Minute
	}
	return "about " + duration.Format(max(left.Round(unit), time.Second)) + " left"
}

// Close removes the remaining bars.
func (p *Progress) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, bar := range p.bars {
		bar.Abort(true)
	}
	clear(p.bars)
	if p.all != nil {
		p.all.Wait()
		p.all = nil
	}
}
