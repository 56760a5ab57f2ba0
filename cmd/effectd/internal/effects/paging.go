package effects

import "github.com/effectd/effectd/cmd/effectd/internal/cli"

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
