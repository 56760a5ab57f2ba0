package projector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const billTemplate = `
name: %s
version: 1
input:
  type: object
  required: [amount]
  properties: {amount: {type: integer}, currency: {type: string}, customer: {type: string}, invoice: {}, to: {}, memo: {}, arguments: {type: string}}
resource: bills
exposes: [amount, currency, customer, invoice, to, arguments]
cost: {usd_cents: payload.amount}
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}]
%s
`

// fieldPolicy hides one customer's effects from auditors, and every effect from approvers.
const fieldPolicy = `
permit (principal in Role::"producer", action == Action::"request_approval", resource == Operation::"bill");
permit (principal in Role::"producer", action == Action::"commit", resource) unless { resource == Operation::"bill" };
permit (principal in Role::"operator", action, resource);
permit (principal in Role::"auditor", action == Action::"observe", resource)
  unless { context.payload has customer && context.payload.customer == "secret" };
`

// newFieldLedger adds the operations "bill", which waits for approval, "sealed" and "tool".
func newFieldLedger(tb testing.TB) *simulatedLedger {
	w := newSimulatedLedger(tb)
	const http = `adapter: {kind: http, method: POST, url: "http://127.0.0.1:1/"}`
	for _, o := range [][2]string{{"bill", http}, {"sealed", http + "\npayload: protected"}, {"tool", "adapter: {kind: nats, guarded: true}"}} {
		c, err := operation.Compile(o[0], fmt.Appendf(nil, billTemplate, o[0], o[1]))
		if err != nil {
			tb.Fatal(err)
		}
		w.mustExecute(aggregate.RegisterOperation{Contract: c})
	}
	w.mustExecute(aggregate.ChangePolicy{Text: fieldPolicy})
	return w
}

func (w *simulatedLedger) newBillCommand(c aggregate.Caller, op events.OperationName, payload string) aggregate.Prepare {
	p := w.newPrepareCommand(c, op, "root", events.RunID(c.Principal), op == "sealed").(aggregate.Prepare)
	var err error
	if p.Request.Payload, err = events.Canonicalize([]byte(payload)); err == nil {
		p.Payload, err = operation.ParsePayload(p.Request.Payload)
	}
	if err != nil {
		w.tb.Fatal(err)
	}
	p.RequestSHA256 = p.Request.Digest()
	if digest := events.DigestBytes([]byte(payload)); op == "sealed" {
		p.Sealing = aggregate.Sealing{PayloadSHA256: digest, RequestSHA256: p.Request.DigestWith(digest), Stored: true}
	}
	return p
}

func (w *simulatedLedger) bill(c aggregate.Caller, op events.OperationName, payload string) events.EffectID {
	w.tb.Helper()
	return w.mustExecute(w.newBillCommand(c, op, payload))[0].EffectID
}

func (w *simulatedLedger) collectAll() {
	w.at = w.at.Add(200 * time.Hour)
	w.mustExecute(aggregate.Collect{Limit: 100})
}

// wantListed checks the effects on all pages of a request, and that a complete survey has the same.
func wantListed(t *testing.T, q *Queries, c aggregate.Caller, body string, want ...events.EffectID) {
	t.Helper()
	r, refusal := wire.Decode[wire.ListRequest]([]byte(body))
	if refusal != nil {
		t.Fatalf("%s: %v", body, refusal)
	}
	var listed, surveyed []events.EffectID
	r.Limit = int64(len(want)/2 + 1)
	for _, x := range readAllPages(t, q, c, r, func() {}) {
		listed = append(listed, x.EffectID)
	}
	if !slices.Equal(listed, want) {
		t.Errorf("%s lists %v for %s, want %v", body, listed, c.Actor(), want)
	}
	complete, _ := q.Survey(t.Context(), c, r, func(x *wire.Effect) { surveyed = append(surveyed, x.EffectID) })
	if complete && !slices.Equal(surveyed, want) {
		t.Errorf("%s surveys %v for %s, want %v", body, surveyed, c.Actor(), want)
	}
}

func wantOmissions(t *testing.T, q *Queries, c aggregate.Caller, body string, want ...wire.Omission) {
	t.Helper()
	if got := listPage(t, q, c, body).MayOmit; !slices.Equal(got, want) {
		t.Errorf("%s may omit %v for %s, want %v", body, got, c.Actor(), want)
	}
}

func TestFieldsMatchExposedValuesExactly(t *testing.T) {
	w, long := newFieldLedger(t), strings.Repeat("x", 5000)
	a := w.bill(producer, "bill", `{"amount":42,"customer":"cus_42","invoice":42,"memo":"hidden"}`)
	b := w.bill(producer, "sealed", `{"amount":1,"customer":"cus_42","invoice":"42","memo":"hidden"}`)
	c := w.bill(producer, "bill", `{"amount":2,"customer":"cus_42","invoice":"`+long+`1","to":["ann","b\"ob","ann"]}`)
	d := w.bill(producer, "tool", `{"amount":3,"arguments":"{}","customer":"cus_420","invoice":"a=b"}`)
	foreign := w.bill(foreignProducer, "bill", `{"amount":1,"customer":"cus_42"}`)
	_, q := newPopulatedProjection(t, w)
	for fields, want := range map[string][]events.EffectID{
		`{"customer":"cus_42"}`: {c, b, a}, `{"customer":"CUS_42"}`: nil, `{"customer":"cus_4"}`: nil, `{"invoice":"cus_42"}`: nil,
		`{"invoice":42}`: {b, a}, `{"invoice":"42"}`: {b, a}, `{"*":"42"}`: {b, a}, `{"amount":42,"customer":"cus_42"}`: {a},
		`["invoice=42","amount=1"]`: {b}, `"invoice=a=b"`: {d}, `[{"name":"amount","value":2}]`: {c}, `{}`: {d, c, b, a},
		`{"to":["ann","b\"ob"]}`: {c}, `{"to":["ann","eve"]}`: nil, `{"invoice":"` + long + `1"}`: {c}, `{"invoice":"` + long + `2"}`: nil,
		`{"memo":"hidden"}`: nil, `{"*":"hidden"}`: nil, `{"arguments":"{}"}`: nil, `{"*":"{}"}`: nil,
	} {
		wantListed(t, q, operator, `{"fields":`+fields+`}`, want...)
	}
	wantListed(t, q, foreignOperator, `{"fields":{"customer":"cus_42"}}`, foreign)
	wantListed(t, q, operator, `{"fields":{"customer":"cus_42"},"operation":"bill"}`, c, a)
	wantListed(t, q, operator, `{"fields":{"customer":"cus_42"},"state":"admitted"}`, b)
	wantListed(t, q, operator, `{"search":"cus_42"}`)
	wantListed(t, q, operator, `{"search":"cus_42","search_fields":true}`, c, b, a)
	wantListed(t, q, operator, `{"search":"bill","search_fields":true}`, d, c, b, a)

	shown := listPage(t, q, operator, `{"show_fields":["invoice","memo","arguments"]}`).Items
	for i, want := range map[int]string{0: `{"invoice":"a=b"}`, 2: `{"invoice":"42"}`, 3: `{"invoice":42}`} {
		if got := string(events.CanonicalOf(shown[i].Fields)); got != want {
			t.Errorf("fields of item %d = %s, want %s", i, got, want)
		}
	}
	cursor := listPage(t, q, operator, `{"fields":{"customer":"cus_42"},"limit":1}`).Cursor
	for _, body := range []string{`{"fields":5}`, `{"fields":["invoice"]}`, `{"fields":{"":1}}`, `{"fields":{"to":[]}}`, `{"fields":[{"name":"to"}]}`,
		`{"fields":{"invoice":42},"cursor":"` + cursor + `"}`} {
		if refusal := mustRefuse(t, q, operator, wire.EffectList, body); refusal.Code != wire.InvalidRequest {
			t.Errorf("%s: %v, want invalid_request", body, refusal)
		}
	}
}

// The reply for a value that only hidden effects have equals the reply for a value that none has, even if
// those effects exceed the scan limit, or have been collected.
func TestHiddenValuesLeaveNoTraceInReply(t *testing.T) {
	w := newFieldLedger(t)
	users := w.state.Users()
	blind := aggregate.Caller{Tenant: "main", Principal: "blind"}
	w.mustExecute(aggregate.ChangeAccess{Users: append(slices.Clone(users),
		events.User{Tenant: "main", Principal: "blind", PublicKey: "Ublind", Role: events.RoleOperator, Log: new(bool)})})
	visible := w.bill(producer, "bill", `{"amount":1,"customer":"open"}`)
	for range maxScannedPerPage/collectedScanCost + 1 {
		w.mustExecute(aggregate.Withdraw{Caller: producer, EffectID: w.bill(producer, "bill", `{"amount":1,"customer":"secret"}`)})
	}
	p, q := newPopulatedProjection(t, w)
	check := func() {
		t.Helper()
		for _, who := range []aggregate.Caller{auditor, approver, otherProducer, foreignOperator, blind} {
			for _, form := range []string{`{"fields":{"*":%q},"limit":1}`, `{"fields":{"customer":%q},"not_done":true}`, `{"search":%q,"search_fields":true}`} {
				got, want := listPage(t, q, who, fmt.Sprintf(form, "secret")), listPage(t, q, who, fmt.Sprintf(form, "absent"))
				if string(events.CanonicalOf(got)) != string(events.CanonicalOf(want)) {
					t.Errorf("%s for %s = %s, want %s", form, who.Actor(), events.CanonicalOf(got), events.CanonicalOf(want))
				}
			}
		}
	}
	check()
	wantListed(t, q, auditor, `{"fields":{"amount":1}}`, visible)
	wantOmissions(t, q, auditor, `{"fields":{"amount":1}}`, wire.OmitsRestricted)
	wantOmissions(t, q, blind, `{"fields":{"amount":1}}`, wire.OmitsFields)
	if got := listPage(t, q, blind, `{"show_fields":["*"]}`).Items[0].Fields; got != nil {
		t.Errorf("a user without the log is shown %s, want no fields", got)
	}
	w.collectAll()
	w.collectAll()
	mustApply(t, p, w.entries[p.State().Seq():]...)
	check()
	if got := len(readAllPages(t, q, producer, wire.ListRequest{Fields: &wire.FieldFilter{"customer": {"secret"}}, Limit: 500}, func() {})); got != 101 {
		t.Errorf("the producer finds %d of its collected effects, want 101", got)
	}

	// The producer's name passes to another user.
	w.mustExecute(aggregate.ChangeAccess{Users: slices.DeleteFunc(slices.Clone(users), func(u events.User) bool { return u.Tenant == "main" && u.Principal == "producer" })})
	w.mustExecute(aggregate.ChangeAccess{Users: append(slices.Clone(w.state.Users()),
		events.User{Tenant: "main", Principal: "producer", PublicKey: "Unew", Role: events.RoleProducer})})
	mustApply(t, p, w.entries[p.State().Seq():]...)
	wantListed(t, q, producer, `{"fields":{"amount":1}}`)
}

// A failingLog cannot read the entries up to `through`, as if their archive were unavailable.
type failingLog struct {
	log
	through uint64
}

func (l failingLog) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	if from <= l.through {
		return nil, eventlog.ErrArchive
	}
	return l.log.Read(ctx, from, limit)
}

func TestFieldsFindCollectedEffects(t *testing.T) {
	w := newSimulatedLedger(t)
	paid := w.createSettledEffect()
	p, q := newPopulatedProjection(t, w)
	wantOmissions(t, q, operator, `{"search":"a1"}`)
	w.collectAll()
	mustApply(t, p, w.entries[p.State().Seq():]...)

	const byField = `{"fields":{"account":"a1"},"show_fields":["amount"]}`
	wantListed(t, q, operator, byField, paid)
	x := listPage(t, q, operator, byField).Items[0]
	if !x.Collected || x.Resource != "account/a1" || x.Charged["usd_cents"] != 5 || string(x.Fields["amount"]) != "5" {
		t.Errorf("item = %s, want the collected payment of 5 cents to account/a1", events.CanonicalOf(x))
	}
	wantOmissions(t, q, operator, byField)
	wantOmissions(t, q, operator, `{"search":"a1"}`, wire.OmitsCollected)
	wantOmissions(t, q, operator, `{"fields":{"account":"a1"},"reason":"classified"}`, wire.OmitsCollected)
	wantOmissions(t, q, operator, `{"state":"unknown"}`)
	wantOmissions(t, q, operator, `{"run_id":"another"}`)
	wantOmissions(t, q, foreignOperator, `{}`)

	q = NewQueries(p, failingLog{w.log, p.State().Seq()}, fakeNode(0))
	wantOmissions(t, q, operator, byField, wire.OmitsUnreadable)
	wantOmissions(t, q, otherProducer, byField)
	p.monitor.markFailed(errors.New("injected failure"))
	wantOmissions(t, q, operator, byField, wire.OmitsUnindexed)
	p.monitor = newStoreMonitor(p.opts) // so that the projection closes without an error
}

// applyWithoutIndex applies entries as version 0.6.0 does, which leaves the index and its progress unchanged.
func applyWithoutIndex(t *testing.T, files vfs.FS, entries []events.Stored) {
	t.Helper()
	p := mustOpen(t, "p", files)
	defer mustClose(t, p)
	restore := p.db.NewBatch()
	first, end := []byte(fieldRowsPrefix), prefixEnd([]byte{tableFormat})
	err := errors.Join(restore.DeleteRange(first, end, nil), scan(p.db, []byte{tableFormat}, func(rest, value []byte) error {
		return restore.Set(append([]byte{tableFormat}, rest...), value, nil)
	}))
	mustApply(t, p, entries...)
	if err := errors.Join(err, p.Sync(), restore.Commit(pebble.NoSync)); err != nil {
		t.Fatal(err)
	}
}

func TestIndexCatchesUpWithEntriesOfOlderVersion(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		const byField = `{"fields":{"account":"a1"}}`
		w, files := newSimulatedLedger(t), vfs.NewMem()
		var want []events.EffectID
		grow := func(effects int) []events.Stored {
			from := len(w.entries)
			for range effects {
				want = slices.Insert(want, 0, w.createAdmittedEffect())
			}
			return w.entries[from:]
		}
		// run starts the projection, and stops it once it has indexed what it can.
		run := func(l log, omissions ...wire.Omission) *Queries {
			p := mustOpen(t, "p", files)
			q := newTestQueries(p, w)
			wantOmissions(t, q, operator, byField, wire.OmitsUnindexed)
			wantOmissions(t, q, operator, `{"show_fields":["account"]}`)
			mustApply(t, p, grow(1)...)
			before := mustDigest(t, p)
			ctx, stop := context.WithCancel(t.Context())
			go func() { _ = p.Run(ctx, l) }()
			synctest.Wait()
			stop()
			synctest.Wait()
			wantOmissions(t, q, operator, byField, omissions...)
			if after := mustDigest(t, p); after != before {
				t.Errorf("digest after indexing = %s, want %s", after, before)
			}
			return q
		}
		grow(indexedPerStep + 10)
		applyWithoutIndex(t, files, w.entries)
		q := run(failingLog{w.log, 1}, wire.OmitsUnindexed)
		wantListed(t, q, operator, byField, want[:1+indexedPerStep]...)
		mustClose(t, q.projection)

		for range 2 { // a rollback while the index is incomplete, and one after it is complete
			applyWithoutIndex(t, files, grow(3))
			q = run(w.log)
			wantListed(t, q, operator, byField, want...)
			mustClose(t, q.projection)
		}
		p := mustOpen(t, "p", files)
		defer mustClose(t, p)
		wantOmissions(t, newTestQueries(p, w), operator, byField)
	})
}
