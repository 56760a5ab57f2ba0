package batch

import (
	"slices"
	"unicode"
)

// A successor is a step whose name extends a row's, as INV-1b extends INV-1. People name a second try
// that way, but suppliers also number separate invoices that way.
type successor struct {
	step    string
	attempt *attempt // nil for another row of the file
}

// noteSuccessor adds s to the rows whose step it extends.
func (c *comparison) noteSuccessor(s successor) {
	if !c.options.Retry && !c.options.Replace {
		return
	}
	for i, next := range s.step {
		if r := c.byStep[s.step[:i]]; r != nil && !unicode.IsDigit(next) {
			r.successors = append(r.successors, s)
		}
	}
}

// findSuccessor returns a step that may have performed the action that r is about to try again, or "".
func (c *comparison) findSuccessor(r *row) string {
	if r.found == nil {
		return ""
	}
	if !r.replaces && !c.isRetry(r) {
		return ""
	}
	for _, s := range r.successors {
		// Another row of the file that has been submitted with its own amount is separate work.
		isOtherRow := s.attempt == nil && c.byStep[s.step].found != nil
		if !isOtherRow || c.byStep[s.step].mayRepeat(r) {
			return s.step
		}
	}
	return ""
}

// mayRepeat reports whether the step of r has the amount of another row, or was requested for its
// resource after that row had ended.
func (r *row) mayRepeat(other *row) bool {
	a, b := r.found, other.found
	hasAmount := slices.Equal(a.cost, b.cost) || slices.Equal(a.cost, other.cost)
	isLaterTry := a.resource == b.resource && a.createdAt > b.updatedAt
	return a.isCollected() || hasAmount || isLaterTry
}
