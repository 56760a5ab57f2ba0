package client

import (
	stdjson "encoding/json"
	"errors"
	"math"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

type money struct {
	Cents    int64  `json:"cents"`
	Currency string `json:"currency,omitempty"`
	Tip      int    `json:"tip,omitempty"`
	hidden   int
}

// A payload is encoded as encoding/json would encode it, and then canonicalized.
func TestPayloadMatchesEncodingJSON(t *testing.T) {
	for _, v := range []any{
		money{Cents: 5, hidden: 1}, &money{Currency: "usd"}, map[string]any{"b": 1, "a": []any{1.5, nil, true, "x<y>&\u2028"}}, []string(nil), map[string]int(nil),
		stdjson.Number("12"), struct{ N stdjson.Number }{"7"}, stdjson.RawMessage(`{"b":1,"a":2}`), time.Unix(0, 0).UTC(), 3 * time.Second, []byte("abc"), [3]byte{1, 2, 3},
		big.NewInt(12), events.Amounts{"usd_cents": 3}, events.MaxAmount, uint8(3), "é", nil, struct {
			money
			Nested *money `json:"nested"`
		}{Nested: &money{Tip: 2}},
	} {
		text, err := stdjson.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		want, err := events.Canonicalize(text)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := marshalExact("payload", v); err != nil || string(got) != string(want) {
			t.Errorf("%T: %s, %v; want %s", v, got, err, want)
		}
	}
}

// Values that JSON encoding would alter are rejected before sending, and the error identifies the
// field.
func TestLossyPayloadIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		payload  any
		field    string
		wantText string
	}{
		"integer":          {map[string]any{"bill": money{Cents: events.MaxAmount + 1}}, "payload.bill.cents", "2^53"},
		"negative":         {money{Cents: -events.MaxAmount - 1}, "payload.cents", "2^53"},
		"unsigned":         {[]uint64{1, math.MaxUint64}, "payload.1", "2^53"},
		"big":              {map[string]*big.Int{"n": new(big.Int).Lsh(big.NewInt(1), 80)}, "payload.n", "2^53"},
		"not a number":     {map[string]float64{"rate": math.NaN()}, "payload.rate", "NaN"},
		"infinite":         {struct{ Rate float64 }{math.Inf(1)}, "payload.Rate", "Inf"},
		"duplicate name":   {stdjson.RawMessage(`{"bill":{"cents":1,"cents":2}}`), "payload.bill.cents", "duplicate"},
		"duplicate in raw": {map[string]any{"x": events.Raw(`{"a":1,"a":2}`)}, "payload.x.a", "duplicate"},
		"invalid UTF-8":    {map[string]string{"name": "a\xffb"}, "payload.name", "UTF-8"},
		"not encodable":    {map[string]any{"f": func() {}}, "payload.f", ""},
		"malformed JSON":   {events.Raw(`{"a":`), "payload.a", ""},
	} {
		_, err := (&Request{Task: "t", Run: "r", Step: "s", Operation: "o", Payload: c.payload}).toWire()
		var refusal *wire.Error
		if !errors.Is(err, ErrInvalid) || !errors.As(err, &refusal) || refusal.Code != wire.InvalidPayload || refusal.Field != c.field || !strings.Contains(refusal.Message, c.wantText) {
			t.Errorf("%s: %v (%+v)", name, err, refusal)
		}
	}
}

func TestInvalidRequestErrorNamesField(t *testing.T) {
	good := Request{Task: "t", Run: "r", Step: "s", Operation: "o", Payload: struct{}{}}
	for field, change := range map[string]func(*Request){
		"task_id": func(r *Request) { r.Task = "" }, "run_id": func(r *Request) { r.Run = "" }, "causal_id": func(r *Request) { r.Step = "" },
		"operation": func(r *Request) { r.Operation = "Pay me" }, "max_cost.usd": func(r *Request) { r.MaxCost = map[string]int64{"usd": -1} },
		"require.0": func(r *Request) { r.Require = []string{"wonders"} }, "subject": func(r *Request) { r.Subject = strings.Repeat("x", 300) },
	} {
		r := good
		change(&r)
		_, err := r.toWire()
		var refusal *wire.Error
		if !errors.Is(err, ErrInvalid) || !errors.As(err, &refusal) || refusal.Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
	if _, err := good.toWire(); err != nil {
		t.Error(err)
	}
}
