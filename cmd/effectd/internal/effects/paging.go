package effects

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events/wire"
)

// pagingFlags holds the pagination flags.
type pagingFlags struct {
	Limit  int64  `default:"50" placeholder:"N" help:"Maximum rows per page (default: ${default})."`
	Cursor string `placeholder:"CURSOR" help:"Continue from the cursor printed after the previous page."`
	All    bool   `help:"Show all pages."`
}

// forEachPage calls showPage for the page that starts at `--cursor`. If `--all` is set, it also
// calls showPage for every later page. showPage must print one page and return the cursor of the
// next page, or an empty string if there are no more pages.
func (pg *pagingFlags) forEachPage(e *cli.Env, showPage func(cursor string) (string, error)) error {
	for cursor := pg.Cursor; ; {
		next, err := showPage(cursor)
		if err != nil || next == "" {
			return err
		}
		if !pg.All {
			e.Note("there are more results: use --cursor %s to see the next page, or --all to see every page", next)
			return nil
		}
		cursor = next
	}
}

// readFullPage returns a page that has a cursor only if further items exist. A node ends its own pages
// after it has scanned a number of records, however few of them matched.
func readFullPage[T any](cursor string, limit int64, read func(cursor string, limit int64) (wire.List[T], error)) (wire.List[T], error) {
	page, err := read(cursor, limit)
	limit = cmp.Or(limit, view.DefaultPageRows)
	for last := page; err == nil && page.Cursor != ""; {
		room := limit - int64(len(page.Items))
		if room <= 0 && !slices.Contains(last.MayOmit, wire.OmitsUnscanned) {
			break
		}
		last, err = read(page.Cursor, max(room, 1))
		if room <= 0 && len(last.Items) > 0 {
			break
		}
		page.Items, page.Cursor, page.MayOmit = append(page.Items, last.Items...), last.Cursor, mergeOmissions(page.MayOmit, last.MayOmit)
	}
	page.MayOmit = mergeOmissions(nil, page.MayOmit)
	return page, err
}

// mergeOmissions adds the reasons that still apply once the scan has continued.
func mergeOmissions(all, more []wire.Omission) []wire.Omission {
	for _, o := range more {
		if o != wire.OmitsUnscanned && !slices.Contains(all, o) {
			all = append(all, o)
		}
	}
	return all
}
