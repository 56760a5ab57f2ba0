package console_test

import (
	"cmp"
	"context"
	"fmt"
	"html"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

var (
	rowPattern      = regexp.MustCompile(`<(?:tr|li) id="e-(\w+)"`)
	nextPagePattern = regexp.MustCompile(`href="([^"]*)" rel="next"|rel="next" href="([^"]*)"`)
)

// listAllPages returns the effects on all pages of a list.
func (b *browser) listAllPages(path string) (ids []events.EffectID) {
	b.Helper()
	for {
		page := b.mustGetPage(path)
		for _, m := range rowPattern.FindAllStringSubmatch(page, -1) {
			ids = append(ids, events.EffectID(m[1]))
		}
		next := nextPagePattern.FindStringSubmatch(page)
		if next == nil {
			return ids
		}
		path = html.UnescapeString(next[1] + next[2])
	}
}

// checkOrders checks the count and the order of a large fixture's lists against the log (invariant
// C10).
func (f *fixture) checkOrders() {
	all, b := f.loggedEffects(), f.newSignedInBrowser("operator")
	byAmount := func(a, b *loggedEffect) int { return cmp.Or(cmp.Compare(a.cents, b.cents), cmp.Compare(a.id, b.id)) }
	byAge := func(a, b *loggedEffect) int { return cmp.Compare(a.id, b.id) }
	isFirst := func(e *loggedEffect) bool { return e.operation == "op00" }
	for _, c := range []struct {
		path       string
		matches    func(*loggedEffect) bool
		compare    func(a, b *loggedEffect) int
		descending bool
	}{
		{"/effects?operation=op00", isFirst, byAge, true},
		{"/effects?operation=op00&since=30d&task=company", isFirst, byAge, true},
		{"/effects?operation=op00&sort=requested", isFirst, byAge, false},
		{"/effects?operation=op00&sort=-amount", isFirst, byAmount, true},
		{"/effects?state=unknown&sort=amount", func(e *loggedEffect) bool { return e.state == wire.StateUnknown }, byAmount, false},
		{"/effects?operation=op00&sort=task", isFirst, func(a, b *loggedEffect) int { return cmp.Or(cmp.Compare(a.task, b.task), byAge(a, b)) }, false},
		{"/approvals?sort=-amount", func(e *loggedEffect) bool { return e.state == wire.StatePrepared }, byAmount, true},
	} {
		var want []events.EffectID
		for _, e := range slices.SortedFunc(slices.Values(all), c.compare) {
			if c.matches(e) {
				want = append(want, e.id)
			}
		}
		if c.descending {
			slices.Reverse(want)
		}
		if got := b.listAllPages(c.path); !slices.Equal(got, want) {
			f.Errorf("%s lists\n%v, want\n%v", c.path, got, want)
		}
		f.assertText(b.mustGetPage(c.path), "", " %d effects", len(want))
	}
	f.assertText(b.mustGetPage("/effects"), `id="count"`, "%d effects. This page shows 50.", len(all))
}

// A count covers only the effects that the user may see.
func TestCountOmitsHiddenEffects(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		w.policy += `forbid (principal in Role::"auditor", action == Action::"observe", resource) when { context.target == "account/secret" };` + hideFromApproversPolicy
	})
	seen := w.pay("shop", "r", "1", "alice", 100)
	w.pay("shop", "r", "2", "secret", 200)
	w.pay("shop", "r", "3", "secret", 6000)
	for _, path := range []string{"/effects", "/effects?sort=-amount"} {
		w.newSignedInBrowser("auditor").assertPage(path, "<b>1 effect</b>", string(seen.EffectID), "!secret")
		w.newSignedInBrowser("producer").assertPage(path, "<b>3 effects</b>")
		w.newSignedInBrowser("approver").assertPage(path, "!account/", `!id="count"`)
	}
}

// A hugeNode has too many effects to survey.
type hugeNode struct{ console.Node }

func (n hugeNode) Survey(ctx context.Context, c aggregate.Caller, r wire.ListRequest, visit func(*wire.Effect)) (bool, *wire.Error) {
	_, refusal := n.Node.Survey(ctx, c, r, visit)
	return false, refusal
}

// If not all effects can be examined, the list claims neither a count nor the requested order.
func TestHugeListIsNotCountedOrSorted(t *testing.T) {
	t.Parallel()
	w, _ := newSpendingFixture(t, func(n console.Node) console.Node { return hugeNode{n} })
	b := w.newSignedInBrowser("auditor")
	const path = "/effects?since=100d&sort=-amount"
	b.assertPage(path, "cannot sort all of these effects", "were not counted", "!aria-sort")
	if got, want := b.listAllPages(path), b.listAllPages("/effects"); len(want) != 123 || !slices.Equal(got, want) {
		t.Errorf("the pages list\n%v, want the 123 effects\n%v", got, want)
	}
	b.assertPage("/effects", "<b>123 effects</b>")
}

// An effect's page begins with a summary in a person's words. The ledger's terms are folded away.
func TestEffectPageBeginsWithSummary(t *testing.T) {
	t.Parallel()
	w := newFixture(t, func(w *fixture) {
		w.policy += `@approvals("2") forbid (principal, action == Action::"commit", resource == Operation::"charge") when { context.max_cost.usd_cents > 5000 };`
		w.addApprover("second")
	})
	x, b := w.pay("shop", "r", "1", "alice", 6000), w.newSignedInBrowser("producer")
	b.assertPage(pathOf(x), "Nobody has signed yet", "!Signed by", "Nobody yet.")
	for _, name := range []string{"approver", "second"} {
		a := w.newPasskeyApprover(name)
		a.sign(a.getSigningPage(x))
	}
	x = w.awaitTerminal(x)
	_, page, _ := strings.Cut(b.mustGetPage(pathOf(x)), "<main")
	visible, _, _ := strings.Cut(page, "<details")
	want := regexp.MustCompile(fmt.Sprintf(`What was asked.*alice.*Requested byproducer, for task shop, in run r .*Approved bymain/approver, main/second, .*`+
		`What happenedIt succeeded. The service's reference is %s. CostUSD 60.00 charged.`, x.ProviderRef))
	if text := extractPageText(visible); !want.MatchString(text) || regexp.MustCompile(`settled|dispatched|admitted|[0-9a-f]{32}`).MatchString(text) {
		t.Errorf("the page begins with:\n%s\nwant it to match %s, without the ledger's terms", text, want)
	}
	b.assertPage("/effects?search=shop", `There is a task with this name`)
}

func TestEmptyListNamesItsCause(t *testing.T) {
	t.Parallel()
	w, _ := newSpendingFixture(t)
	b := w.newSignedInBrowser("auditor")
	for query, want := range map[string]string{
		"approved_by=nobody": "no user “nobody”", "principal=nobody": "no user “nobody”", "task=nope": "no task “nope”", "resource=account": "only a whole resource",
		"since=2027-01-01": "in the future", "since=2026-01-05&until=2026-01-05": "period is empty", "state=refused&outcome=failed": "exclude each other",
		"since=6m": "6m is read as 6 minutes",
	} {
		b.assertPage("/effects?"+query, want)
	}
}

func TestInvalidFilterIsExplained(t *testing.T) {
	t.Parallel()
	w, _ := newSpendingFixture(t)
	b := w.newSignedInBrowser("auditor")
	for query, want := range map[string]string{
		"since=6M": "180d", "until=2026-02-30": "not in the calendar", "since=soon": "since", "timezone=Berlin": "Europe/Berlin", "timezone=Local": "Europe/Berlin",
		"min_cost=1,50&min_unit=usd_cents": "not a valid amount", "min_cost=5": "USD=", "state=paid": "state",
	} {
		_, alert, _ := strings.Cut(b.mustGetPage("/effects?"+query), `<p class="said bad" role="alert">`)
		alert, _, _ = strings.Cut(alert, "</p>")
		if !strings.Contains(alert, want) {
			t.Errorf("%s: the page reports %q, want it to mention %q", query, alert, want)
		}
		if status, _ := b.get("/effects.csv?" + query); status != 400 {
			t.Errorf("%s: the export has status %d, want 400", query, status)
		}
	}
	for _, query := range []string{"search=%ff", "after=%ff:x&sort=-nothing", "cursor=%ff", "approved_by=%ff", "timezone=%ff"} {
		b.mustGetPage("/effects?" + query)
	}
}
