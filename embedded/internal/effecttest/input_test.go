package effecttest

import (
	"encoding/json/v2"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// sendRaw sends body to the node exactly as given. It returns the node's refusal, or nil if the
// request succeeds.
func sendRaw(t testing.TB, c *client.Client, verb wire.Verb, body string) *wire.Error {
	t.Helper()
	m, err := c.Conn().Request(wire.APISubject("main", "producer", verb), []byte(body), testnode.WaitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	number := m.Header.Get(wire.HeaderErrorCode)
	if number == "" {
		return nil
	}
	var reply wire.ErrorReply
	if err := json.Unmarshal(m.Data, &reply); err != nil || reply.Error == nil {
		t.Fatalf("%s: %v", m.Data, err)
	}
	if number != strconv.Itoa(reply.Error.Code.Status()) || m.Header.Get(wire.HeaderError) != string(reply.Error.Code) {
		t.Errorf("headers %v do not contain %s", m.Header, reply.Error.Code)
	}
	return reply.Error
}

// newRequestWithPayload returns a valid request with the given payload.
func newRequestWithPayload(payload string) string {
	return `{"task_id":"shop","operation":"charge","run_id":"r","causal_id":"c","payload":` + payload + `}`
}

// newRequestWithExtraFields returns a valid request with additional JSON fields.
func newRequestWithExtraFields(members string) string {
	return `{"task_id":"shop","operation":"charge","run_id":"r","causal_id":"c","payload":{"account":"a","amount":5},` + members + `}`
}

const validPayload = `{"account":"a","amount":5}`

// Every verb refuses invalid input with the correct error code and field name, and does not write
// to the log (specification sections 3, 6, and docs/reference/protocol.md).
func TestInvalidInputIsRefused(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s)
	c := r.UserClient("producer")
	before := r.LastSeq()
	for _, bad := range []struct {
		name, body string
		code       wire.Code
		field      string
	}{
		{"not JSON", `{"task_id":`, wire.InvalidPayload, "task_id"},
		{"two values", newRequestWithPayload(validPayload) + ` {}`, wire.InvalidPayload, ""},
		{"an array", `[]`, wire.InvalidRequest, ""},
		{"duplicate names", newRequestWithPayload(`{"account":"a","amount":5,"amount":6}`), wire.InvalidPayload, "payload.amount"},
		{"duplicate names outside", newRequestWithExtraFields(`"task_id":"shop"`), wire.InvalidPayload, "task_id"},
		{"duplicate names with escapes", newRequestWithPayload(`{"account":"a","amount":5,"\u0061mount":6}`), wire.InvalidPayload, "payload.amount"},
		{"2^53", newRequestWithPayload(`{"account":"a","amount":9007199254740992}`), wire.InvalidPayload, "payload.amount"},
		{"2^53+1", newRequestWithPayload(`{"account":"a","amount":9007199254740993}`), wire.InvalidPayload, "payload.amount"},
		{"-2^53", newRequestWithPayload(`{"account":"a","amount":-9007199254740992}`), wire.InvalidPayload, "payload.amount"},
		{"not finite", newRequestWithPayload(`{"account":"a","amount":1e999}`), wire.InvalidPayload, "payload.amount"},
		{"NaN", newRequestWithPayload(`{"account":"a","amount":NaN}`), wire.InvalidPayload, "payload.amount"},
		{"invalid UTF-8", newRequestWithPayload("{\"account\":\"\xff\",\"amount\":5}"), wire.InvalidPayload, "payload.account"},
		{"lone surrogate", newRequestWithPayload(`{"account":"\ud800","amount":5}`), wire.InvalidPayload, "payload.account"},
		{"too deep", newRequestWithPayload(`{"account":` + strings.Repeat("[", 63) + strings.Repeat("]", 63) + `,"amount":5}`), wire.InvalidPayload, ""},
		{"zero amount", newRequestWithPayload(`{"account":"a","amount":0}`), wire.InputSchemaViolation, "payload"},
		{"a fraction", newRequestWithPayload(`{"account":"a","amount":1.5}`), wire.InputSchemaViolation, "payload"},
		{"a field missing", newRequestWithPayload(`{"amount":5}`), wire.InputSchemaViolation, "payload"},
		{"an extra field", newRequestWithPayload(`{"account":"a","amount":5,"tip":1}`), wire.InputSchemaViolation, "payload"},
		{"no object", newRequestWithPayload(`"charge"`), wire.InputSchemaViolation, "payload"},
		{"no payload", `{"task_id":"shop","operation":"charge","run_id":"r","causal_id":"c"}`, wire.InvalidRequest, "payload"},
		{"an unknown field", newRequestWithExtraFields(`"tenant":"other"`), wire.InvalidRequest, "tenant"},
		{"a field of another case", newRequestWithExtraFields(`"Version":1`), wire.InvalidRequest, "Version"},
		{"a number as text", newRequestWithExtraFields(`"version":"1"`), wire.InvalidRequest, "version"},
		{"an empty time", newRequestWithExtraFields(`"expires_at":""`), wire.InvalidRequest, "expires_at"},
		{"an invalid time", newRequestWithExtraFields(`"expires_at":"tomorrow"`), wire.InvalidRequest, "expires_at"},
		{"a time in the past", newRequestWithExtraFields(`"expires_at":"2001-01-01T00:00:00Z"`), wire.Expired, "expires_at"},
		{"a negative cost", newRequestWithExtraFields(`"max_cost":{"usd_cents":-1}`), wire.InvalidRequest, "max_cost.usd_cents"},
		{"a cost below the bound", newRequestWithExtraFields(`"max_cost":{"usd_cents":4}`), wire.BudgetExceeded, "max_cost.usd_cents"},
		{"no run", `{"task_id":"shop","operation":"charge","causal_id":"c","payload":` + validPayload + `}`, wire.InvalidRequest, "run_id"},
		{"a long id", strings.Replace(newRequestWithPayload(validPayload), `"c"`, `"`+strings.Repeat("c", 257)+`"`, 1), wire.InvalidRequest, "causal_id"},
		{"an unknown task", strings.Replace(newRequestWithPayload(validPayload), "shop", "other", 1), wire.UnknownTask, "task_id"},
		{"an unknown operation", strings.Replace(newRequestWithPayload(validPayload), `"charge"`, `"refund"`, 1), wire.UnknownOperation, "operation"},
		{"an unknown version", newRequestWithExtraFields(`"version":7`), wire.UnknownOperation, "operation"},
		{"a precondition", newRequestWithExtraFields(`"precondition":{"etag":"x"}`), wire.PreconditionUnsupported, "precondition"},
		{"a record too large, and a resource", newRequestWithPayload(`{"account":"` + strings.Repeat("a", 65<<10) + `","amount":5}`), wire.RecordTooLarge, "payload"},
		{"a record too large", newRequestWithPayload(`{"account":"a","amount":5,"note":"` + strings.Repeat("a", 65<<10) + `"}`), wire.RecordTooLarge, "payload"},
		{"maximum nesting", newRequestWithPayload(`{"account":` + strings.Repeat("[", 62) + strings.Repeat("]", 62) + `,"amount":5}`), wire.InputSchemaViolation, "payload"},
	} {
		for _, verb := range []wire.Verb{wire.EffectPrepare, wire.EffectSubmit} {
			t.Run(bad.name+" "+string(verb), func(t *testing.T) {
				refusal := sendRaw(t, c, verb, bad.body)
				if refusal == nil || refusal.Code != bad.code || refusal.Field != bad.field {
					t.Fatalf("%v, want %s at %q", refusal, bad.code, bad.field)
				}
				if len(refusal.Message) > 512 || strings.Contains(refusal.Message, "aaaaaaaa") {
					t.Fatalf("the message repeats values: %.600s", refusal.Message)
				}
			})
		}
	}
	if last := r.LastSeq(); last != before {
		t.Fatalf("the log went from entry %d to %d", before, last)
	}
	s.CheckSends(t, 0)
	// Boundary values are accepted.
	for i, payload := range []string{validPayload, `{"account":"a","amount":9007199254740991}`, `{"account":"\u00e9\ud83d\ude00","amount":5.0}`, " {\n\"amount\" : 5e0 , \"account\":\"b\"} "} {
		if refusal := sendRaw(t, c, wire.EffectPrepare, strings.Replace(newRequestWithPayload(payload), `"c"`, fmt.Sprintf(`"c%d"`, i), 1)); refusal != nil {
			t.Errorf("%s: %v", payload, refusal)
		}
	}
}

// An effect is refused if its cost bound is negative, is not finite, is not an integer, or cannot
// be computed (specification section 10, and docs/reference/protocol.md).
func TestUnboundedCostIsRefused(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.New(t, s)
	contract := strings.ReplaceAll(testnode.ChargeContract, "URL", s.URL)
	bounds := map[string]string{"negative": "payload.amount - 10", "infinite": "double(payload.amount) / 0.0", "no-number": "0.0 / 0.0 * double(payload.amount)",
		"fraction": "double(payload.amount) / 2.0", "huge": "payload.amount * 4503599627370496", "overflow": "payload.amount * 9223372036854775807",
		"division": "payload.amount / (payload.amount - 5)", "absent": "payload.limit"}
	for name, bound := range bounds {
		r.WriteFile("operations/"+name+".yaml", strings.NewReplacer("name: charge", "name: "+name, "{usd_cents: payload.amount}", "{usd_cents: "+bound+"}",
			"note: {type: string}", "limit: {type: integer}").Replace(contract))
	}
	r.Start()
	r.OpenTask("shop", 100)
	before := r.LastSeq()
	for name := range bounds {
		refusal := sendRaw(t, r.UserClient("producer"), wire.EffectSubmit, strings.Replace(newRequestWithPayload(validPayload), `"charge"`, `"`+name+`"`, 1))
		if refusal == nil || refusal.Code != wire.CostUnbounded || refusal.Field != "payload" {
			t.Errorf("%s: %v", name, refusal)
		}
	}
	if last := r.LastSeq(); last != before {
		t.Fatalf("the log went from entry %d to %d", before, last)
	}
}
