package batch

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/effectd/effectd/events/wire"
)

const maxNamedDone = 20

// nameDoneRows names the rows that were done before, because a name such as RENT recurs for new
// work. Names without a digit come first, and then the oldest steps.
func (p *Plan) nameDoneRows() {
	var worded, numbered []*row
	for _, r := range p.rows {
		switch {
		case r.found == nil, r.skipped != "", r.reversion != nil, p.maySend(r):
		case r.found.advice != wire.AdviceDone && r.found.advice != wire.AdviceAccepted:
		case strings.ContainsFunc(r.step, unicode.IsDigit):
			numbered = append(numbered, r)
		default:
			worded = append(worded, r)
		}
	}
	byAge := func(a, b *row) int { return cmp.Compare(a.found.createdAt, b.found.createdAt) }
	slices.SortStableFunc(worded, byAge)
	slices.SortStableFunc(numbered, byAge)
	done := slices.Concat(worded, numbered)
	p.Summary.Done = len(done)
	for _, r := range done[:min(len(done), maxNamedDone)] {
		message := "requested earlier"
		if a := r.found; !a.isCollected() {
			message = fmt.Sprintf("requested on %s under the task %s", a.createdAt.Time().UTC().Format(time.DateOnly), a.task)
		}
		p.Summary.DoneRows = append(p.Summary.DoneRows, Remark{r.line, r.step, message})
	}
}
