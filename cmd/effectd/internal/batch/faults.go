package batch

import (
	"errors"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file finds the rows that the ledger will refuse (invariant B2).

// An unmetError refuses only its row, which is well-formed.
type unmetError struct{ error }

// bind returns the business key of a valid row, or the reason why the ledger cannot make it a new attempt.
func (t *terms) bind(r *row, payload operation.Payload) (key string, err error) {
	if t.recordBytes > 0 && int64(len(r.payload)) > t.recordBytes {
		return "", unmetError{fmt.Errorf("the payload exceeds the ledger's limit of %d bytes", t.recordBytes)}
	}
	if err := policy.CheckFields(t.contract.Exposed(payload)); err != nil {
		return "", unmetError{err}
	}
	if t.whole != nil {
		if err := t.whole.CheckConditions(payload); err != nil {
			return "", unmetError{err}
		}
		if _, err := t.whole.ResourceOfStep(payload, events.CausalID(r.step)); err != nil {
			return "", err
		}
	}
	if t.keyed == nil {
		return "", nil
	}
	return t.keyed.BusinessKey(payload)
}

// checkFault refuses the file for a faulty row, unless the row is a correction, which must reach the ledger.
func (p *Plan) checkFault(r *row) error {
	_, isUnmet := errors.AsType[unmetError](r.fault)
	switch {
	case r.fault == nil:
	case r.isCorrection():
		p.foresee(r, "%v; submitting the row only keeps the step's earlier request from being sent from then on", r.fault)
	case !r.isInvalid && r.found != nil && !r.replaces: // the step keeps the terms of its own version
		r.fault = nil
	case isUnmet:
		p.foresee(r, "%v", r.fault)
	default:
		return p.file.Errorf(r.line, "%w; correct the row", r.fault)
	}
	return nil
}

func (p *Plan) foresee(r *row, format string, args ...any) {
	p.Summary.Faults = append(p.Summary.Faults, Remark{r.line, r.step, fmt.Sprintf(format, args...)})
}

// findDuplicates names the rows whose business key another row or step has.
func (c *comparison) findDuplicates() {
	first := map[string]*row{}
	for _, r := range c.rows {
		if r.key == "" || !c.maySend(r) {
			continue
		}
		isRefused := c.terms.Unique.Duplicate == "refuse"
		switch twin, a := first[r.key], c.holders[r.key]; {
		case twin != nil && isRefused:
			c.foresee(r, "line %d has the same business key, so at most one of the rows is performed", twin.line)
		case twin != nil:
			c.warn("lines %d and %d have the same business key, so one of them may need approval", twin.line, r.line)
		case a == nil, r.found != nil && a.id == r.found.id:
			first[r.key] = r
		case isRefused && c.terms.Unique.WithinMS == 0 && !a.isUnderway():
			c.foresee(r, "the step %q in %s has the same business key, and %s", a.step, a.describePlace(), a.predicate())
		default:
			c.warn("line %d has the business key of the step %q in %s, so it may count as a duplicate", r.line, a.step, a.describePlace())
		}
	}
}

// warnAboutTerms names the causes that refuse every new attempt.
func (p *Plan) warnAboutTerms(task wire.Task) {
	switch {
	case p.Summary.New+p.Summary.Resumed == 0:
	case p.terms.Retired:
		p.warn("this version of the operation is retired, so new requests will be refused")
	case p.terms.Closed && p.Summary.New > 0:
		p.warn("a later version has closed this version of the operation, so new steps and corrections will be refused")
	case p.terms.Refused:
		p.warn("the policy does not allow this user to use the operation, so new requests will be denied")
	case task.Closed != nil, task.ExpiresAt.Time().Before(time.Now()):
		p.warn("the task is closed or has expired, so new requests will be refused")
	}
}
