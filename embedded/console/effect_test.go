package console_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

const parcelContract = `
name: parcel
version: 1
payload: plain
input: {type: object}
resource: parcel
cost: {}
on_unreachable: wait
adapter: {kind: http, method: POST, url: "%s"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, result: response.json}
  - {when: response.status == 409, outcome: no_effect, retry: true}
because: {no_effect_on_server_error: the test's 409 does nothing}
`

// withParcels registers the "parcel" operation for the service at url.
func withParcels(url string) func(*fixture) {
	return func(w *fixture) { w.writeFile("operations/parcel.yaml", fmt.Sprintf(parcelContract, url)) }
}

// sendParcel submits a "parcel" effect with the retry flag set. Every call uses the same step name.
func (f *fixture) sendParcel(wait string) wire.Effect {
	f.Helper()
	run, step := events.RunID("parcels"), events.CausalID("one")
	x, err := f.clientAs("producer").Submit(f.Context(), wire.SubmitRequest{Retry: true, Wait: wait, TimeoutMS: waitTimeout.Milliseconds(),
		PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "parcel", Payload: events.Raw(`{}`),
			SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}})
	if err != nil {
		f.Fatal(err)
	}
	return x
}

// awaitHeldBy waits until an admitted effect reports the given reason for waiting.
func (f *fixture) awaitHeldBy(x wire.Effect, want wire.HeldBy) {
	f.Helper()
	for deadline := time.Now().Add(waitTimeout); x.HeldBy != want; time.Sleep(5 * time.Millisecond) {
		var err error
		if x, err = f.clientAs("operator").Get(f.Context(), wire.GetRequest{EffectID: x.EffectID}); err != nil || time.Now().After(deadline) {
			f.Fatalf("effect = %s, %v; want it held by %s", events.CanonicalOf(x), err, want)
		}
	}
}

// assertPage checks that a page contains each phrase. A phrase prefixed with "!" must not appear.
func (b *browser) assertPage(path string, phrases ...string) {
	b.Helper()
	status, text := b.get(path)
	if status != http.StatusOK {
		b.Fatalf("%s: status %d\n%s", path, status, text)
	}
	for _, phrase := range phrases {
		if phrase, absent := strings.CutPrefix(phrase, "!"); strings.Contains(text, phrase) == absent {
			b.Errorf("%s contains %q: %t\n%s", path, phrase, absent, text)
		}
	}
}

// The console shows whether an attempt can be retried, links the attempts of a step to each other,
// and renders the result as plain text.
func TestEffectPageShowsRetriesAndResult(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	service := testkit.StartService(t, func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			w.WriteHeader(http.StatusConflict)
		}
		fmt.Fprint(w, `{"tracking":"<b>ZX-81</b>"}`)
	})
	w := newFixture(t, withParcels(service.URL))
	b := w.newSignedInBrowser("operator")
	first := "/effects/" + string(w.sendParcel(wire.WaitTerminal).EffectID)
	b.assertPage(first, "Can be retried", "!<dt>Attempt", "!<h2>Result")
	b.assertPage("/effects", "Can be retried")

	second := "/effects/" + string(w.sendParcel(wire.WaitTerminal).EffectID)
	b.assertPage(first, "!Can be retried", `href="`+second+`"`)
	b.assertPage(second, "<dt>Attempt</dt><dd>2", `href="`+first+`"`, "<h2>Result", "&lt;b&gt;ZX-81", "!<b>ZX-81", "!Can be retried")
	b.assertPage("/effects", "Attempt 2", "!Can be retried")
}

// The console shows why an admitted effect has not been sent yet. While the effect is waiting, the
// console does not claim that every service is responding.
func TestEffectPageShowsHoldReason(t *testing.T) {
	t.Parallel()
	w := newFixture(t, withParcels(fmt.Sprintf("http://127.0.0.1:%d/", porttest.Free(t))))
	b := w.newSignedInBrowser("operator")
	b.assertPage("/", "Nothing needs you")
	x := w.sendParcel(wire.WaitAdmitted)
	w.awaitHeldBy(x, wire.HeldByUnreachable)
	const why = "The service cannot be reached."
	b.assertPage("/effects/"+string(x.EffectID), "Waiting to be sent", why, "refused")
	b.assertPage("/effects", why)
	b.assertPage("/", why, "1 waiting", "!Nothing needs you")
}
