package e2e

import (
	"net/http"
	"strings"
	"testing"
)

func TestCorrectionWithAWrongStepNameIsRefused(t *testing.T) {
	t.Parallel()
	k := openScriptedBank(t, "concurrency: 1\n"+uniqueInvoice)
	k.answer(300, http.StatusInternalServerError)
	k.submitAmount("Acme/INV-3", "INV-3", 300, "--wait", "terminal").want(t, 3)
	k.decline("INV-4", 400)
	_, release := k.requestAndHold("first", 1)
	k.submitAmount("Acme/INV-7", "INV-7", 900).want(t, 0)
	long := strings.Repeat("8", 600)
	k.submitAmount("Acme/INV-8", long, 800).want(t, 0)

	for _, flags := range [][]string{{"--replace"}, {"--replace", "--queue"}, {"--replace", "--retry"}} {
		r := k.submitAmount("INV-7", "inv-7", 600, flags...).want(t, 1).wantStderr(t, `"Acme/INV-7"`, "underway", "USD 9.00")
		if strings.Contains(r.err, "--step INV-7") {
			t.Errorf("%v: got a hint about the missing step, want none:\n%s", flags, r.err)
		}
		k.submitAmount("INV-3", "INV-3", 301, flags...).want(t, 1).wantStderr(t, `"Acme/INV-3"`, "may have happened")
	}
	k.submitAmount("INV-7", "INV-7", 600, "--replace", "--queue", "--json").want(t, 1).wantStdout(t, "duplicate_effect", "Acme/INV-7")
	k.submitAmount("INV-7", "INV-7", 0, "--replace", "--queue").want(t, 1).wantStderr(t, `"Acme/INV-7"`)
	k.do("get", "--as", "producer", "--run-id", "r", "--step", "INV-7").want(t, 1)
	k.submitAmount("INV-8", long, 801, "--replace", "--queue").want(t, 1).runOffered(t, "withdraw").want(t, 0)

	// A refused duplicate exists as a step, but correcting it would not stop the holder either.
	k.submitAmount("INV-7", "INV-7", 600).want(t, 1)
	k.submitAmount("INV-7", "INV-7", 601, "--replace", "--queue").want(t, 1).wantStderr(t, `"Acme/INV-7"`)
	k.submitAmount("Acme/INV-7", "INV-7", 600, "--replace", "--run-id", "other").want(t, 1).runOffered(t, "submit").want(t, 0)

	// These steps have released their keys, and NV-7 is only a part of one.
	k.submitAmount("new-8", long, 802, "--replace").want(t, 0)
	k.submitAmount("new-4", "INV-4", 401, "--replace").want(t, 0)
	k.submitAmount("new-7", "NV-7", 7, "--replace").want(t, 0).wantStderr(t, `has no step "new-7"`, "new request")
	release()
	k.awaitSuccess("Acme/INV-7", "new-8", "new-4", "new-7")
	k.submitAmount("seven", "INV-7", 602, "--replace", "--queue").want(t, 1).wantStderr(t, `"Acme/INV-7"`, "is done")
	k.wantPaid(1, 7, 401, 600, 802)
}
