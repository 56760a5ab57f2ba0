package batch

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// wantHolder looks for the step that a correction to EUR 4.50 was meant for. The wanted text begins with that step.
func (f *fixture) wantHolder(run events.RunID, step events.CausalID, supplier, invoice, want string) {
	f.Helper()
	payload := fmt.Sprintf(`{"memo":%q,"invoice":%q,"amount":450}`, supplier, invoice)
	r := wire.PrepareRequest{TaskID: "jan", Operation: "pay", Payload: events.Raw(payload)}
	r.RunID, r.CausalID = &run, &step
	h, err := FindHolder(f.Context(), f.producer, r)
	f.must(err)
	got := "none"
	if h != nil {
		got = fmt.Sprintf("%s, attempt %d, %s: %s", h.Step, h.Latest.RetryNumber, h.Fate, h.Respelling)
	}
	if !strings.HasPrefix(got, want) {
		f.Errorf("%s in %s with %s: holder = %s, want %s", step, run, payload, got, want)
	}
}

func TestCorrectionWithARespelledName(t *testing.T) {
	t.Parallel()
	f := start(t, "")
	f.submit(supplierHead+"Acme GmbH;INV-1;5\n", "done:1", bySupplier)
	f.setBusy(true)
	f.submit(supplierHead+"Müller;INV-1;5\n", "retry:1", bySupplier)
	f.submit(supplierHead+"Müller;INV-1;6\n", "retry:1", bySupplier, replace)

	f.wantHolder("suppliers", "Acme/INV-1", "Acme", "INV-1", `Acme GmbH/INV-1, attempt 0, is done: the name "Acme/INV-1"`)
	f.wantHolder("other", "Mueller/INV-1", "Mueller", "INV-1", "Müller/INV-1, attempt 2")
	f.wantRefusal(supplierHead+"Mueller;INV-1;4\n", "which has EUR 6.00", bySupplier, replace)
	f.wantHolder("suppliers", "Acme/INV-2", "Acme", "INV-2", "none")
	f.wantHolder("suppliers", "Apex GmbH/INV-1", "Apex GmbH", "INV-1", "none")
	f.wantHolder("other", "Acme GmbH/INV-1", "Acme GmbH", "INV-1", "none") // runs may share the names of their steps
}

func TestCorrectionWithARespelledKey(t *testing.T) {
	t.Parallel()
	f := start(t, "", "exposes: [invoice, amount]", "exposes: [invoice, amount, memo]\nunique: {key: '${payload.memo}/${payload.invoice}'}")
	byID := func(o *Options) { o.StepColumn = "id" }
	f.submit("id;"+supplierHead+"a1;Acme GmbH;INV-1;5\n", "done:1", byID)

	const want = `a1, attempt 0, is done: the business key "acme/inv-1"`
	f.wantHolder("suppliers", "a2", "Acme", "INV-1", want)
	f.wantHolder("other", "a1", "Acme", "INV-1", want)
	f.wantHolder("suppliers", "a2", "Acme GmbH", "INV-1", "a1, attempt 0, is done")
	f.wantHolder("suppliers", "a2", "Apex GmbH", "INV-1", "none")
	f.wantRefusal("id;"+supplierHead+"a2;Acme;INV-1;4,50\n", `another spelling of "acme gmbh/inv-1"`, byID, replace)
}
