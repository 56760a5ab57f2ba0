package effects

import (
	"slices"
	"strconv"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// The node scans ten of a hundred records for each page.
func TestFullPageHasCursorOnlyIfMoreItemsExist(t *testing.T) {
	for _, c := range []struct {
		matches, want []int
		hasMore       bool
	}{
		{matches: nil},
		{matches: []int{3, 95}, want: []int{3, 95}},
		{matches: []int{1, 2, 3}, want: []int{1, 2, 3}},
		{matches: []int{1, 2, 3, 99}, want: []int{1, 2, 3}, hasMore: true},
		{matches: []int{1, 50, 51, 52}, want: []int{1, 50, 51}, hasMore: true},
	} {
		read := func(cursor string, limit int64) (page wire.List[int], _ error) {
			from, _ := strconv.Atoi(cursor)
			for i := from; i < 100 && page.Cursor == ""; i++ {
				switch {
				case i == from+10:
					page.Cursor, page.MayOmit = strconv.Itoa(i), []wire.Omission{wire.OmitsUnscanned}
				case !slices.Contains(c.matches, i):
				case len(page.Items) == int(limit):
					page.Cursor = strconv.Itoa(i)
				default:
					page.Items = append(page.Items, i)
				}
			}
			return page, nil
		}
		page, _ := readFullPage("", 3, read)
		if !slices.Equal(page.Items, c.want) || (page.Cursor != "") != c.hasMore || page.MayOmit != nil {
			t.Errorf("matches %v: page = %+v, want %v, a cursor: %t, and no omission", c.matches, page, c.want, c.hasMore)
		}
		if rest, _ := readFullPage(page.Cursor, 3, read); c.hasMore && !slices.Equal(rest.Items, c.matches[3:]) {
			t.Errorf("matches %v: second page = %v, want %v", c.matches, rest.Items, c.matches[3:])
		}
	}
}
