package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/cmd/effectd/internal/node"
)

// confirmedTemplate returns a template whose owner has confirmed the promises about idempotency keys.
func confirmedTemplate(t *testing.T, name string) string {
	t.Helper()
	return regexp.MustCompile(`(?m)^( *)# (idempotency|reconcile|resubmit_same_key):`).ReplaceAllString(contractText(t, name), "$1$2:")
}

func mustPropose(t *testing.T, name, text string) *operation.Contract {
	t.Helper()
	c, err := operation.Propose(name, []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// A service that ignores the key would perform a resubmitted request twice.
func TestTemplatesLeaveIdempotencyToTheirOwner(t *testing.T) {
	t.Parallel()
	confirmable := 0
	for _, name := range node.ContractNames(bundledFiles) {
		text := contractText(t, name)
		if !strings.HasPrefix(text, "# A template") {
			continue
		}
		c := mustPropose(t, name, text)
		if r := c.Reconcile; c.Idempotency != nil || r != nil && (r.ResubmitSameKey || r.NotFoundIsConclusive) {
			t.Errorf("%s supports %v, want no promise about keys or absences", name, c.Supports())
		}
		if mustPropose(t, name, confirmedTemplate(t, name)).Supports()["resubmit_same_key"] {
			confirmable++
		}
	}
	if confirmable != 3 {
		t.Errorf("%d templates allow a resubmission once their lines are uncommented, want 3", confirmable)
	}
}

// A deleted pod cannot come back with its UID. Every other absence can follow an undoing, or has no
// documented window.
func TestOnlyAPodThatRemainsProvesAnAbsence(t *testing.T) {
	t.Parallel()
	for _, name := range node.ContractNames(bundledFiles) {
		r := mustPropose(t, name, contractText(t, name)).Reconcile
		isConclusive := r != nil && r.NotFoundIsConclusive
		if want := name == "kubernetes-delete"; isConclusive != want || isConclusive && r.SettlingWindow <= 0 {
			t.Errorf("%s: reconcile = %+v, want a conclusive absence with a positive window = %t", name, r, want)
		}
	}
}

func TestStripeRefundNamesOnlyPaymentsThatItsConditionsCheck(t *testing.T) {
	t.Parallel()
	effectd(t, "operation", "render", programDir+"/contracts/stripe-refund.yaml", "--payload", `{"payment_intent":"pi_1","amount":99999}`).
		want(t, 1).wantStderr(t, `missing "payment"`)
}

// The fixtures have the faulty lines of version 0.10.0.
func TestDoctorReportsExamplesThatClaimTooMuch(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	const assumed = "idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}\n"
	old := map[string][]string{
		"email": {"\n# The error codes", "\n# Many mail services, such as Mailpit, ignore the key, so resubmit_same_key\n" + assumed +
			"reconcile: {resubmit_same_key: true}\n# The error codes"},
		"s3-delete": {"  not_found_is_conclusive: false", `    - {when: 'response.headers["x-amz-version-id"] == precondition.version_id', not_found: true}` +
			"\n  not_found_is_conclusive: true\n  settling_window: 20m"},
		"stripe-refund": {"conditions:\n", "conditions:\n  - {when: '!has(payload.payment) || payload.amount <= references.payment.cost.usd_cents', message: Too much.}\n"},
	}
	for name, edit := range old {
		writeFileInDir(t, filepath.Join(dir, "operations"), name+".yaml", strings.Replace(contractText(t, name), edit[0], edit[1], 1))
	}
	out := effectd(t, "doctor", "--data", dir).out
	for name := range old {
		if !strings.Contains(out, "an outdated "+name+" example") {
			t.Errorf("doctor printed %s\nwant a warning about %s", out, name)
		}
	}
}
