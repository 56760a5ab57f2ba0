package match

import (
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/events"
)

// A Review identifies the state in which an effect was compared.
//
// A settlement reads the effect again, and passes the position as `unchanged_since`.
type Review struct {
	ID        events.EffectID
	Position  events.Position
	UpdatedAt events.Instant
}

// The columns of the file of unknown effects that [ReadReviews] needs.
const (
	idColumn     = "effect_id"
	reviewColumn = "unchanged_since"
)

// token joins the position and the time, because a spreadsheet would save the position 12.10 as 12.1.
func (r Review) token() string { return r.Position.String() + "@" + r.UpdatedAt.String() }

// A ListedReview is a row of the file that [Result.UnknownCSV] returns, or of `list --csv`. Its
// position is zero if the effect was not unknown.
type ListedReview struct {
	Review
	Line int
}

// IsList reports whether f was written by `list --csv`, so that no statement was compared with it.
func IsList(f *table.File) bool { return f.Has("causal_id") }

// ReadReviews reads a file of unknown effects. Its rows may have been sorted or removed.
func ReadReviews(path string, e table.Encoding) (*table.File, []ListedReview, error) {
	f, err := table.Open(path, e, idColumn, reviewColumn)
	if err != nil {
		return nil, nil, err
	}
	ids, err := f.Column(idColumn)
	if err != nil {
		return nil, nil, err
	}
	tokens, err := f.Column(reviewColumn)
	if err != nil {
		return nil, nil, err
	}
	var all []ListedReview
	lines := map[events.EffectID]int{}
	for row, err := range f.Rows() {
		if err != nil {
			return nil, nil, err
		}
		r := Review{ID: events.EffectID(row.Cells[ids])}
		position, at, _ := strings.Cut(row.Cells[tokens], "@")
		if r.Position, err = events.ParsePosition(position); err == nil {
			r.UpdatedAt, err = events.ParseInstant(at)
		}
		if wasNotUnknown := row.Cells[tokens] == "" && IsList(f); err != nil && !wasNotUnknown {
			return nil, nil, f.CellErrorf(row, tokens, "is not a value that effectd list or effectd match wrote")
		}
		if first, isRepeated := lines[r.ID]; isRepeated {
			return nil, nil, f.CellErrorf(row, ids, "is also in line %d", first)
		}
		lines[r.ID], all = row.Line, append(all, ListedReview{r, row.Line})
	}
	return f, all, nil
}
