package node

import (
	"log/slog"
	"sync"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
)

// The intervals between reports double, so that a restore of hours does not flood a log.
const (
	firstReportDelay  = time.Second
	maxReportInterval = time.Minute
)

// A progressReporter reports the steps of a restore where there is no terminal for a bar.
type progressReporter struct {
	now    func() time.Time
	report func(step string, done, total uint64, left string)

	mu         sync.Mutex
	step       string
	done       uint64
	began, due time.Time // of the step, and of the next report
	interval   time.Duration
}

// update has the signature of [embedded.Options.Progress].
func (p *progressReporter) update(step string, done, total uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := p.now()
	if step != p.step || done < p.done {
		p.step, p.began, p.due, p.interval = step, now, now.Add(firstReportDelay), 2*firstReportDelay
	}
	p.done = done
	if now.Before(p.due) || done == 0 || done >= total {
		return
	}
	p.interval = min(2*p.interval, maxReportInterval)
	p.due = now.Add(p.interval)
	p.report(step, done, total, cli.FormatTimeLeft(now.Sub(p.began), done, total))
}

// showProgress returns the function that shows a recovery's progress on standard error.
func showProgress(e *cli.Env, bars *cli.Progress) func(step string, done, total uint64) {
	if cli.IsTerminal(e.Err) {
		return bars.UpdateBar
	}
	return (&progressReporter{now: time.Now, report: func(step string, done, total uint64, left string) {
		e.Note("%s: %d of %d (%d%%), %s", step, done, total, done*100/total, left)
	}}).update
}

func showNotice(e *cli.Env) func(text string) { return func(text string) { e.Note("%s", text) } }

// logProgress returns a function that writes the progress of a bootstrap to the node's log.
func logProgress(log *slog.Logger) func(step string, done, total uint64) {
	return (&progressReporter{now: time.Now, report: func(step string, done, total uint64, left string) {
		log.Info("preparing the data directory", "step", step, "done", done, "total", total, "time", left)
	}}).update
}
