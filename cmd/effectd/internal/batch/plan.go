// Package batch submits the rows of a table as the steps of one run. It is a client of the ledger's
// verbs and keeps no state, so running it again is the only recovery.
//
// Invariants:
//
//	B1  A step is named by its cells, never by its position.
//	B2  [Check] changes nothing, and returns a plan only if every row is valid or is a correction.
//	B3  Without Again, nothing is sent for a row that the ledger shows in another run or spelling.
//	B4  A retry or replacement names the attempt that Check saw, so a plan creates at most one attempt for a row.
//	B5  Even with Again, no row revives its step if another step may have performed its action.
//	B6  With Replace, a changed row is sent as a correction even if it is invalid or too late, and before new rows.
//	B7  With Replace, a plan that adds rows names the run's steps that the file lacks, unless they were decided against.
//	B8  Only Revert returns to stopped values, and only to those of a latest attempt that nobody has given up.
package batch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// Options describe how a file becomes requests.
type Options struct {
	Request      wire.PrepareRequest // the request of every row, without its step and payload
	StepColumn   string              // one column, or several separated by commas
	Columns      map[string]string   // column by payload field
	Money        map[string]string   // currency by payload field
	Decimal      string
	Retry, Again bool
	Replace      bool
	Revert       bool // with Replace, also continue the rows that a correction has stopped
	DryRun       bool // compare the payloads of existing steps even without Replace
	Units        words.Units
	Contracts    string // the directory of the operation files, or ""
	// Command returns the command line that submits one request with --replaces. Replace requires it.
	Command func(r wire.PrepareRequest, replaces events.EffectID) string
	// Patience is how long a correction waits for the result of an attempt in flight. Zero means a default.
	Patience time.Duration
	// Observer finds the steps of other producers. It may be nil.
	Observer *client.Client
}

// A Plan is a checked file, together with the state of each row.
type Plan struct {
	Summary Summary

	options     Options
	ledger      *client.Client
	file        *table.File
	terms       *terms
	stepColumns []int
	fields      []field
	rows        []*row
	byStep      map[string]*row
	problems    problems
}

// A Summary is what a person reviews before the rows are submitted.
type Summary struct {
	Digest   string `json:"digest"`
	Rows     int    `json:"rows"`
	New      int    `json:"new"`
	Existing int    `json:"existing"`
	// Resumed counts the existing rows that may be retried, replaced or admitted now.
	Resumed  int            `json:"resumed"`
	Total    events.Amounts `json:"total"` // the maximum cost of the new and resumed rows
	Free     events.Amounts `json:"free"`
	Readings []string       `json:"readings,omitempty"` // how the first row's amounts were understood
	Sample   string         `json:"encoding_sample,omitzero"`
	Unused   []string       `json:"unused_columns,omitempty"`
	Warnings []string       `json:"warnings,omitempty"`
	Changed  []Change       `json:"changed,omitempty"`
	Skipped  []Remark       `json:"not_replaced,omitempty"`
	Faults   []Remark       `json:"faults,omitempty"` // rows that the ledger will refuse
	Missing  []MissingStep  `json:"not_in_file,omitempty"`
	// Reverted lists the rows that Revert continues. Without Revert, Revertible counts them.
	Reverted   []Reversion `json:"reverted,omitempty"`
	Revertible int         `json:"revertible,omitzero"`
	// Repeated lists the rows that Again submits although another step has, or may have, performed them.
	Repeated []Remark `json:"repeated,omitempty"`
	// Repaid lists the rows that are sent again because their step was undone.
	Repaid []Remark `json:"repaid,omitempty"`
	// Done counts the rows whose step was done or accepted earlier, and DoneRows names some of them.
	Done     int      `json:"already_done,omitzero"`
	DoneRows []Remark `json:"already_done_rows,omitempty"`
}

type row struct {
	line       int
	step       string
	payload    events.Raw
	cost       cost
	key        string      // the business key, if it is known
	fault      error       // why the row cannot become a new attempt
	isInvalid  bool        // the fault concerns the schema or the cost
	found      *attempt    // the step's latest attempt at the time of the check
	lookalikes []*attempt  // the latest attempts of other steps that may be the same action
	successors []successor // steps whose names extend this one
	reversion  *reversion  // set if the row takes a correction back
	replaces   bool
	isChanged  bool   // the payload is known to differ from that of found
	skipped    string // why Replace leaves the step as it is
	result     result
}

// Check compares every row with the operation's schema and with the steps that the ledger has.
func Check(ctx context.Context, l *client.Client, f *table.File, o Options) (*Plan, error) {
	p := &Plan{options: o, ledger: l, file: f, byStep: map[string]*row{}}
	var err error
	if p.terms, err = fetchTerms(ctx, l, o.Request); err != nil {
		return nil, err
	}
	status, err := l.Status(ctx)
	if err != nil {
		return nil, err
	}
	p.terms.recordBytes, p.terms.whole = status.Limits.RecordBytes, p.terms.findContract(o.Contracts)
	task, taskErr := l.TaskGet(ctx, wire.TaskGetRequest{TaskID: o.Request.TaskID})
	if taskErr != nil && !hasCode(taskErr, wire.UnknownTask) {
		return nil, taskErr
	}
	if err := p.readRows(); err != nil {
		return nil, cmp.Or(taskErr, err)
	}
	if err := p.compareWithLedger(ctx); err != nil {
		return nil, cmp.Or(taskErr, err)
	}
	p.summarize(task)
	p.warnAboutListedKeys(&status)
	if taskErr != nil {
		return nil, p.explainMissingTask(taskErr)
	}
	return p, nil
}

// Recheck repeats the checks, because another run may have taken a row while a person reviewed the plan.
func (p *Plan) Recheck(ctx context.Context) error {
	fresh, err := Check(ctx, p.ledger, p.file, p.options)
	if err != nil {
		return err
	}
	for i, r := range fresh.rows {
		if r.skipped != "" {
			*p.rows[i] = *r
		}
	}
	return nil
}

func (p *Plan) summarize(task wire.Task) {
	s := &p.Summary
	s.Digest, s.Rows, s.Total, s.Free = p.file.Digest, len(p.rows), events.Amounts{}, events.Amounts{}
	for _, r := range p.rows {
		if r.isLateCorrection() {
			s.Skipped = append(s.Skipped, Remark{r.line, r.step, p.describeChange(r) + "; the correction is only recorded, for an operator"})
			continue
		}
		if r.found == nil {
			s.New++
		}
		if r.fault != nil {
			continue
		}
		if r.found != nil && p.maySend(r) {
			s.Resumed++
			if r.found.isUndone {
				s.Repaid = append(s.Repaid, Remark{r.line, r.step, "effect " + string(r.found.id) + " came back or was undone"})
			}
		}
		if p.maySend(r) {
			p.terms.addTo(s.Total, r.cost)
		}
		if r.skipped != "" {
			s.Skipped = append(s.Skipped, Remark{r.line, r.step, r.skipped})
		} else if r.isChanged {
			s.Changed = append(s.Changed, Change{r.line, r.step, p.terms.amounts(r.found.cost), p.terms.amounts(r.cost)})
		}
	}
	p.nameDoneRows()
	s.Existing = s.Rows - s.New
	for unit, budget := range task.Budgets {
		s.Free[unit] = budget.Available
	}
	if slices.ContainsFunc(p.rows, func(r *row) bool { return r.cost == nil && r.fault == nil }) {
		p.warn("the total is incomplete, because only the ledger can compute this operation's cost")
	}
	p.warnAboutTerms(task)
	if missing := p.missingBudget(); len(missing) > 0 {
		p.warn("the free budget lacks %s, so some rows may not be sent; an operator can raise it with effectd task amend", p.options.Units.FormatAll(missing))
	}
	if p.options.Observer == nil && p.terms.Unique == nil {
		p.warn("the rows were compared only with this user's steps, and the operation has no business key")
	}
	if p.terms.Until != 0 {
		p.warn("part of the ledger's history is missing, so a new row may have been sent before; keep its original run and step")
	}
}

func (p *Plan) missingBudget() events.Amounts {
	s := p.Summary
	missing := maps.Clone(s.Total)
	missing[operation.EffectsUnit] = int64(s.New + s.Resumed)
	for unit := range missing {
		missing[unit] -= s.Free[unit]
		if missing[unit] <= 0 {
			delete(missing, unit)
		}
	}
	return missing
}

func (p *Plan) warn(format string, args ...any) {
	p.Summary.Warnings = append(p.Summary.Warnings, fmt.Sprintf(format, args...))
}

// maySend reports whether submitting a row can lead to a send that would not happen otherwise.
func (p *Plan) maySend(r *row) bool {
	if r.skipped != "" {
		return false
	}
	if r.found == nil || r.replaces || p.isRetry(r) {
		return true
	}
	return r.found.advice == wire.AdviceRepeat && !p.isInOtherTask(r.found)
}

func (p *Plan) isRetry(r *row) bool {
	if !p.options.Retry {
		return false
	}
	if r.found.advice == wire.AdviceNewStep { // also the advice for a retryable step whose task has ended
		return p.isInOtherTask(r.found) && !r.found.isUndone
	}
	return r.found.advice == wire.AdviceRetry
}

func (p *Plan) isInOtherTask(a *attempt) bool {
	return !a.isCollected() && a.task != p.options.Request.TaskID
}

// problems collects the first faults of a file, and counts the others.
type problems struct {
	first []error
	more  int
}

func (p *problems) add(err error) {
	switch {
	case err == nil:
	case len(p.first) < 20:
		p.first = append(p.first, err)
	default:
		p.more++
	}
}

func (p *problems) err() error {
	if p.more > 0 {
		return fmt.Errorf("%w\nand %d more", errors.Join(p.first...), p.more)
	}
	return errors.Join(p.first...)
}
