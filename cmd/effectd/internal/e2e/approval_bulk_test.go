package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestManyPaymentsAreApprovedWithOneRowEach(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, producersMayAsk)
	b.do("task", "amend", "shop", "-b", "USD=2000", "--approve-above", "USD=1/day").want(t, 0)
	var ids, invoices []string
	for i := range 29 {
		invoices = append(invoices, fmt.Sprintf("Nordische Maschinenfabrik GmbH INV-2027-%04d", i))
	}
	invoices[7] = "\u0410cme INV-7" // with a Cyrillic letter
	for i, invoice := range invoices {
		ids = append(ids, b.ask(fmt.Sprint(i), invoice))
	}
	b.do("pending").want(t, 0).wantStdout(t, `invoice "`+invoices[28]+`"`)

	approve := slices.Concat([]string{"approve", "--data", b.dir}, ids)
	r := effectdWithStdin(t, "y\n", approve...).want(t, 0).
		wantStderr(t, "at most USD 1,450.00", "USD 2,000.00 left before these effects", "lifts", "the soft limit", "signed by", "first expiry", ids[7]+"  WARNING")
	lines := strings.Split(r.err, "\n")
	for i, id := range ids {
		row := lines[slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, id) })]
		if !strings.Contains(row, "USD 50.00") || i != 7 && !strings.Contains(row, `invoice "`+invoices[i]+`"`) {
			t.Errorf("row = %q, want the amount and the whole invoice %q", row, invoices[i])
		}
		b.do("get", id, "--wait", "terminal").want(t, 0)
	}
	for _, r := range []cmdResult{r, effectd(t, append(approve, "--yes")...).want(t, 0)} {
		if n := strings.Count(r.wantStdout(t, ids...).out+r.err, "\n"); n > 2*len(ids)+25 {
			t.Errorf("approve printed %d lines, want about two for each effect:\n%s%s", n, r.err, r.out)
		}
	}
	b.close(29)
}

func TestPossibleDuplicateAmongManyIsShownInFull(t *testing.T) {
	t.Parallel()
	b := openBooks(t, approvableInvoice, producersMayAsk)
	paid := b.pay("paid", "a", 201)
	b.do("task", "amend", "shop", "--approve-above", "USD=1/day").want(t, 0)
	args := []string{"approve", "--data", b.dir}
	for _, invoice := range []string{"b", "a", "c", "d"} {
		args = append(args, b.ask(invoice, invoice))
	}
	r := effectdWithStdin(t, "no\n", args...).want(t, 1).wantStderr(t, paid, "at most USD 200.00")
	if n := strings.Count(r.err, "\nbinding"); n != 1 {
		t.Errorf("%d statements are shown in full, want only the duplicate:\n%s", n, r.err)
	}
}

func TestPendingKeepsTheBusinessKeyOfLongValue(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, producersMayAsk)
	b.do("task", "amend", "shop", "--approve-above", "USD=1/day").want(t, 0)
	invoice := strings.Repeat("supplier ", 50) + "inv-7"
	b.ask("a", invoice)
	b.do("pending").want(t, 0).wantStdout(t, "business key "+invoice)
}
