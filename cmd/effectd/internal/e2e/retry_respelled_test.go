package e2e

import (
	"net/http"
	"testing"
)

func (b *books) wantPayments(want int64) {
	b.t.Helper()
	if got := b.paid.Load(); got != want {
		b.t.Fatalf("payments = %d, want %d", got, want)
	}
}

func TestRetrySkipsStepThatIsPaidUnderAnotherSpelling(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	byName := b.pay("O'Brien/INV-1", "a", http.StatusPaymentRequired)
	byKey := b.pay("row-1", "Acme GmbH/INV-1", http.StatusTooManyRequests)
	paidName, paidKey := b.pay("O’Brien/INV-1", "b", http.StatusCreated), b.pay("row-2", "Acme/INV-1", http.StatusCreated)

	b.do("retry", "--operation", "pay", "--yes").want(t, 1).wantStdout(t, paidKey, b.hint("retry", byKey, "--again;"))
	b.do("retry", "--replace", "--run-id", "r", "--step", "O'Brien/INV-1", "--yes").want(t, 1)
	b.do("retry", "--replace", "--operation", "pay", "--yes").want(t, 1).
		wantStdout(t, paidName, b.hint("retry", byName, "--again --replace;"), b.hint("revoke", byName))

	b.do("revoke", byKey).want(t, 0)
	b.do("retry", byName, "--replace", "--yes").want(t, 1).wantStdout(t, paidName)
	b.do("retry", "--operation", "pay", "--again", "--yes").want(t, 2).wantStderr(t, "--again requires effect IDs")
	b.wantPayments(2)
	b.do("retry", byName, "--again", "--replace", "--yes").want(t, 0).wantStderr(t, "another spelling", paidName)
	b.pay("O'Brien/INV-1", "a", http.StatusCreated)
	b.wantPayments(3)
}

func TestRetrySkipsSelectedStepsThatRespellEachOther(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "", "")
	first, second := b.pay("Müller/7", "a", http.StatusTooManyRequests), b.pay("Mueller/7", "b", http.StatusTooManyRequests)
	b.pay("Müller/8", "c", http.StatusTooManyRequests)
	corrected := b.pay("Müller/9", "d", http.StatusTooManyRequests)
	b.do("submit", "-t", "shop", "-o", "pay", "--run-id", "r", "--step", "Muller/9", `{"invoice":"e","amount":1}`, "--wait", "terminal").want(t, 0)

	b.do("retry", "--operation", "pay", "--yes").want(t, 0).wantStdout(t, "retried  1 step", b.hint("retry", first), b.hint("retry", second), b.hint("retry", corrected))
	b.pay("Müller/8", "c", http.StatusCreated)
	b.do("retry", first, "--again", "--yes").want(t, 0)
	b.do("retry", "--operation", "pay", "--yes").want(t, 1)
	b.pay("Müller/7", "a", http.StatusCreated)
	b.wantPayments(3)
}

func TestCorrectionOfAStepThatIsPaidUnderAnotherSpelling(t *testing.T) {
	t.Parallel()
	b := openBooks(t, uniqueInvoice, "")
	declined := b.pay("O'Brien/INV-1", "a", http.StatusPaymentRequired)
	b.pay("O'Brien/INV-2", "b", http.StatusPaymentRequired)
	b.pay("O’Brien/INV-1", "c", http.StatusCreated)
	b.pay("O'Brien/INV-3", "f", http.StatusTooManyRequests)
	b.pay("O’Brien/INV-3", "g", http.StatusCreated)

	b.do(payArgs("O'Brien/INV-1", "d", "--replace")...).want(t, 1).wantStderr(t, "another spelling", "O’Brien/INV-1", "is done", "--again")
	b.do(payArgs("O'Brien/INV-1", "d", "--replaces", declined)...).want(t, 1).wantStderr(t, "another spelling")
	b.do(payArgs("O'Brien/INV-3", "f", "--retry")...).want(t, 1).wantStderr(t, "another spelling")
	b.do("retry", declined, "--yes").want(t, 1).wantStdout(t, b.hint("retry", declined, "--again --replace"))
	b.pay("O'Brien/INV-2", "e", http.StatusCreated, "--replace")
	b.wantPayments(3)
	b.pay("O'Brien/INV-1", "d", http.StatusCreated, "--replace", "--again")
	b.pay("O'Brien/INV-3", "f", http.StatusCreated, "--retry", "--again")
	b.wantPayments(5)
}
