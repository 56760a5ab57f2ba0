package monitor

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// A Problem is a failure that a component of the node has observed. It is reported as a [Finding]
// and in the `effectd_problem` metric, which triggers the `EffectdTrouble` or `EffectdWarning`
// alert.
type Problem struct {
	// Check identifies the failing activity, such as "append". It is used as a metric label, so it
	// must come from a fixed set of values (invariant O2).
	Check string
	// Subject distinguishes problems of the same check. It is usually empty.
	Subject string
	// Message explains what caused the problem and what to do about it.
	Message string
	// Advice is the end of the message, after "; ", if that tells what to do.
	Advice string
	// Remedy is the command that the message advises, if any.
	Remedy string
	// Warning is true if the problem has not interrupted service yet. Warnings do not affect the
	// exit code of any command.
	Warning bool
	// Unready is true if the problem makes this node unready.
	Unready bool
	// After is how long the check must have failed before the problem is reported.
	After time.Duration
}

// GenerationCheck is the problem of a node whose sends wait for a new generation of its backup.
const GenerationCheck = "backup_generation"

// Problems tracks the current problem, if any, for each health check. The zero value is ready for
// use. Problems is safe for concurrent use.
type Problems struct {
	mu     sync.Mutex
	raised map[string]raisedProblem
}

type raisedProblem struct {
	Problem
	since time.Time
}

// Raise records that a check is failing. The problem remains until [Problems.Clear] is called for
// the check, and replaces any earlier problem of that check.
func (p *Problems) Raise(problem Problem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, ok := p.raised[problem.Check]
	if !ok {
		r.since = time.Now()
	}
	if p.raised == nil {
		p.raised = map[string]raisedProblem{}
	}
	r.Problem = problem
	p.raised[problem.Check] = r
}

// Clear records that a check passes.
func (p *Problems) Clear(check string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.raised, check)
}

// Update raises a problem, or clears its check if it has no message.
func (p *Problems) Update(problem Problem) {
	if problem.Message == "" {
		p.Clear(problem.Check)
	} else {
		p.Raise(problem)
	}
}

// Current returns the problems that have lasted long enough to be reported, sorted by check.
func (p *Problems) Current() (all []Problem) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.raised {
		if time.Since(r.since) >= r.After {
			all = append(all, r.Problem)
		}
	}
	slices.SortFunc(all, func(a, b Problem) int { return cmp.Compare(a.Check, b.Check) })
	return all
}

func (p Problem) toFinding() Finding {
	if p.Warning {
		return Finding{Alert: "EffectdWarning", Check: p.Check, Subject: p.Subject, Warning: true, Unready: p.Unready, Message: p.Message, Remedy: p.Remedy, advice: p.Advice}
	}
	return Finding{Alert: "EffectdTrouble", Check: p.Check, Subject: p.Subject, Unready: p.Unready, Message: p.Message, Remedy: p.Remedy, advice: p.Advice}
}
