package console_test

import (
	"encoding/csv"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// readColumn returns one column of a CSV file, without its heading.
func readColumn(t *testing.T, file, name string) (cells []string) {
	t.Helper()
	rows, err := csv.NewReader(strings.NewReader(strings.TrimPrefix(file, "\ufeff"))).ReadAll()
	if err != nil || len(rows) == 0 || !slices.Contains(rows[0], name) {
		t.Fatalf("want a CSV file with the column %s: %v\n%s", name, err, file)
	}
	for _, row := range rows[1:] {
		cells = append(cells, row[slices.Index(rows[0], name)])
	}
	return cells
}

// The list, the export and the Spend page agree on where a month begins in the chosen zone.
func TestDaysBeginInChosenZone(t *testing.T) {
	t.Parallel()
	w, _ := newSpendingFixture(t)
	b := w.newSignedInBrowser("auditor")
	// The fixture spends in the first second, at noon and in the last second of each day in UTC.
	for zone, want := range map[string]struct {
		count int
		last  string
	}{"UTC": {93, "2026-01-31 23:59:59"}, "Europe/Berlin": {92, "2026-01-31 13:00:00"}, "America/New_York": {93, "2026-01-31 19:00:01"}} {
		query := "?since=2026-01-01&until=2026-02-01&timezone=" + zone
		page, file := b.mustGetPage("/effects"+query), b.mustGetPage("/effects.csv"+query)
		w.assertText(page, "", "%d effects match", want.count)
		w.assertText(page, "", "%s", want.last[:len("2026-01-31 13:00")])
		if times := readColumn(t, file, "created_local"); len(times) != want.count || times[0] != want.last {
			t.Errorf("%s: the file has the times %v, want %d up to %s", zone, times, want.count, want.last)
		}
		var cents int64
		for _, cell := range readColumn(t, file, "spent_usd_cents") {
			n, _ := strconv.ParseInt(cell, 10, 64)
			cents += n
		}
		spend := "?from=2026-01-01&to=2026-01-31&timezone=" + zone
		if got := sumSpentCents(t, b.mustGetPage("/spend.csv"+spend)); got != cents {
			t.Errorf("%s: the report has %d cents, want the %d of the effects", zone, got, cents)
		}
		_, page, _ = strings.Cut(b.mustGetPage("/spend"+spend), "<main")
		w.assertText(page, `class="totals"`, "%s spent", formatUSD(cents))
		if links := strings.Count(page, `href="/spend?`) + strings.Count(page, `href="/effects?since`) + strings.Count(page, `.csv?`); links != strings.Count(page, "timezone=") {
			t.Errorf("%s: want the zone in each of the page's %d links:\n%s", zone, links, page)
		}
	}
	// It is February 10, 23:59:59 in UTC.
	b.assertPage("/spend?timezone=Europe/Berlin", "to=2026-02-11")
	w.assertText(b.mustGetPage("/spend?timezone=Berlin"), "", "Europe/Berlin")
}

func TestEffectsAreFilteredByApproverAndCost(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	a, b := w.newPasskeyApprover("approver"), w.newSignedInBrowser("operator")
	small, approved, waits := w.pay("shop", "r", "1", "alice", 4999), w.pay("shop", "r", "2", "=bob", 6000), w.pay("shop", "r", "3", "carla", 150_000)
	other := w.pay("shop", "r", "4", "deniz", 6000)
	a.sign(a.getSigningPage(approved))
	w.awaitTerminal(approved)
	for query, want := range map[string][]events.EffectID{
		"approved_by=approver": {approved.EffectID}, "approved_by=main/approver": {approved.EffectID}, "approved_by=operator": nil,
		"min_cost=49.99&min_unit=usd_cents&state=settled": {approved.EffectID, small.EffectID}, "min_cost=usd_cents=6001": {waits.EffectID},
		"min_cost=USD+1,500.00&min_unit=notes": {waits.EffectID}, "min_cost=50&min_unit=usd_cents&state=settled": {approved.EffectID},
	} {
		if got := b.listAllPages("/effects?" + query); !slices.Equal(got, want) {
			t.Errorf("%s lists %v, want %v", query, got, want)
		}
		got := readColumn(t, b.mustGetPage("/effects.csv?"+query), "effect_id")
		if !slices.EqualFunc(got, want, func(cell string, id events.EffectID) bool { return cell == string(id) }) {
			t.Errorf("%s exports %v, want %v", query, got, want)
		}
	}
	b.assertPage("/effects?approved_by=approver", `href="/effects.csv?approved_by=approver"`, "Approved by main/approver")

	// An action on all matching effects respects every filter.
	form := parseHiddenFields(b.mustGetPage("/effects?state=prepared&min_cost=100&min_unit=usd_cents"), `class="many"`)
	form.Set("all", "1")
	form.Set("do", "revoke")
	if page := b.submitForm("/act", form); !strings.Contains(page, string(waits.EffectID)) || strings.Contains(page, string(other.EffectID)) {
		t.Errorf("want the action to cover only %s:\n%s", waits.EffectID, page)
	}
}

// A longListNode repeats the first page of a list to make it ten pages long. It fails a request once
// `left` reaches zero.
type longListNode struct {
	console.Node
	left *atomic.Int64
}

func (n longListNode) Ask(r endpoint.Request) (any, *wire.Error) {
	if n.left.Add(-1) == 0 {
		return nil, wire.NewError(wire.LedgerUnavailable, "the node is stopping")
	}
	request, _ := wire.Decode[wire.ListRequest](r.Body)
	cursor := request.Cursor
	r.Body = events.CanonicalOf(wire.ListRequest{Limit: 50})
	reply, refusal := n.Node.Ask(r)
	list := reply.(*wire.List[*wire.Effect])
	list.Items, list.Cursor = slices.Repeat(list.Items, 10), cursor+"x"
	if len(list.Cursor) == 10 {
		list.Cursor = ""
	}
	return list, refusal
}

// An export that fails is never a complete response, whenever it fails.
func TestFailedExportDoesNotLookComplete(t *testing.T) {
	t.Parallel()
	left := new(atomic.Int64)
	w, _ := newSpendingFixture(t, func(n console.Node) console.Node { return longListNode{n, left} })
	b := w.newSignedInBrowser("auditor")
	if got := len(readColumn(t, b.mustGetPage("/effects.csv"), "effect_id")); got != 5000 {
		t.Fatalf("the file has %d rows, want 5000", got)
	}
	for _, request := range []int64{1, 10, 11} {
		left.Store(request)
		if status, page := b.get("/effects.csv"); status != http.StatusServiceUnavailable || !strings.Contains(page, "The node is stopping") {
			t.Errorf("a failure of request %d gives status %d, want 503 with the cause", request, status)
		}
	}
	left.Store(20)
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, w.url+"/effects.csv", nil)
	for _, c := range b.cookies {
		r.AddCookie(c)
	}
	response, err := w.transport().RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	file, err := io.ReadAll(response.Body)
	if err == nil || !strings.HasSuffix(string(file), "INCOMPLETE. Download it again.\r\n") {
		t.Errorf("the download ends with %q and the error %v, want a last line that reports the failure, and an error", file[max(0, len(file)-200):], err)
	}
}
