package wire

import (
	"encoding/json/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/effectd/effectd/events"
)

const submitBodyPrefix = `{"task_id":"t","operation":"charge","payload":{"b":1,"a":[]},"run_id":"r","causal_id":"c"`

func TestDecode(t *testing.T) {
	got, refusal := Decode[SubmitRequest]([]byte(submitBodyPrefix + `, "version":1.0, "precondition":null, "service":null, "max_cost":{"usd_cents":1e3}, "expires_at":"2026-01-01T00:00:00+01:00", "wait":"terminal"}`))
	if refusal != nil {
		t.Fatal(refusal)
	}
	run, causal := events.RunID("r"), events.CausalID("c")
	want := SubmitRequest{Wait: WaitTerminal, PrepareRequest: PrepareRequest{TaskID: "t", Operation: "charge", Version: 1, Payload: events.Raw(`{"a":[],"b":1}`),
		MaxCost: events.Amounts{"usd_cents": 1000}, ExpiresAt: "2026-01-01T00:00:00+01:00", SealedContext: SealedContext{RunID: &run, CausalID: &causal}}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("\n got %+v\nwant %+v", got, want)
	}
	for _, empty := range []string{"", " \n", "{}"} {
		if _, refusal := Decode[EmptyRequest]([]byte(empty)); refusal != nil {
			t.Errorf("%q: %v", empty, refusal)
		}
	}
}

// A decoding error identifies the malformed or unknown field, but never includes the field's value
// (docs/reference/protocol.md). A body that violates the JSON rules in specification section 3 is
// rejected with a different error code.
func TestDecodeRejectsInvalidRequests(t *testing.T) {
	long := strings.Repeat("x", events.MaxID+1)
	secret := "s3cr3t"
	for _, c := range []struct {
		decode      func([]byte) *Error
		body        string
		code        Code
		field, text string
	}{
		{decodeError[SubmitRequest], submitBodyPrefix + `,"payload":1}`, InvalidPayload, "payload", "duplicate name"},
		{decodeError[SubmitRequest], strings.Replace(submitBodyPrefix, `"b":1`, `"b":1,"b":2`, 1) + `}`, InvalidPayload, "payload.b", "duplicate name"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"note":9007199254740993}`, InvalidPayload, "note", "beyond"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"max_cost":{"usd":1e400}}`, InvalidPayload, "max_cost.usd", "too large to represent"},
		{decodeError[SubmitRequest], submitBodyPrefix, InvalidPayload, "", "truncated"},
		{decodeError[SubmitRequest], submitBodyPrefix + `} {}`, InvalidPayload, "", "malformed"},
		{decodeError[SubmitRequest], `null`, InvalidRequest, "", "the request must be a JSON object"},
		{decodeError[SubmitRequest], `[]`, InvalidRequest, "", "the request must be a JSON object"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"s3cr3t_value":"s3cr3t"}`, InvalidRequest, "s3cr3t_value", "unknown field"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"step":"a"}`, InvalidRequest, "step", `unknown field; use "causal_id" to specify the step in a request`},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"Wait":"none"}`, InvalidRequest, "Wait", "unknown field"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"` + strings.Repeat("é", 500) + `":1}`, InvalidRequest, strings.Repeat("é", 64) + "…", "unknown field"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"version":"s3cr3t"}`, InvalidRequest, "version", "must be an integer"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"version":1.5}`, InvalidRequest, "version", "must be an integer"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"version":0}`, InvalidRequest, "version", "empty"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"expires_in_ms":0}`, InvalidRequest, "expires_in_ms", "empty"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"version":-0}`, InvalidRequest, "version", "empty"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"version":-1}`, InvalidRequest, "version", "positive"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"require":[]}`, InvalidRequest, "require", "empty"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"require":["query","all"]}`, InvalidRequest, "require.1", "must be one of audit, cleanup"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"expires_at":""}`, InvalidRequest, "expires_at", "empty"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"expires_at":"tomorrow"}`, InvalidRequest, "expires_at", "RFC 3339"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"max_cost":{"usd":-1}}`, InvalidRequest, "max_cost.usd", "0 to 2^53"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"max_cost":{"usd":0.5}}`, InvalidRequest, "max_cost.usd", "must be an integer"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"max_cost":{"US D":1}}`, InvalidRequest, "max_cost", "a unit"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"max_cost":7}`, InvalidRequest, "max_cost", "must be an object"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"wait":"forever"}`, InvalidRequest, "wait", "none, admitted, terminal"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"timeout_ms":-1}`, InvalidRequest, "timeout_ms", "milliseconds"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"timeout_ms":9007199254740991}`, InvalidRequest, "timeout_ms", "milliseconds"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"service":""}`, InvalidRequest, "service", "empty"},
		{decodeError[SubmitRequest], submitBodyPrefix + `,"session":"` + long + `"}`, InvalidRequest, "session", "longer"},
		{decodeError[PrepareRequest], submitBodyPrefix + `,"wait":"none"}`, InvalidRequest, "wait", "unknown field"},
		{decodeError[PrepareRequest], strings.Replace(submitBodyPrefix, `"run_id":"r",`, ``, 1) + `}`, InvalidRequest, "run_id", "required"},
		{decodeError[PrepareRequest], strings.Replace(submitBodyPrefix, `"causal_id":"c"`, `"causal_id":null`, 1) + `}`, InvalidRequest, "causal_id", "required"},
		{decodeError[PrepareRequest], strings.Replace(submitBodyPrefix, `"c"`, `""`, 1) + `}`, InvalidRequest, "causal_id", "required"},
		{decodeError[PrepareRequest], strings.Replace(submitBodyPrefix, `"c"`, `"`+long+`"`, 1) + `}`, InvalidRequest, "causal_id", "longer"},
		{decodeError[PrepareRequest], strings.Replace(submitBodyPrefix, `"t"`, `7`, 1) + `}`, InvalidRequest, "task_id", "must be a string"},
		{decodeError[PrepareRequest], strings.Replace(submitBodyPrefix, `"charge"`, `"Charge!"`, 1) + `}`, InvalidRequest, "operation", "characters"},
		{decodeError[PrepareRequest], `{"task_id":"t","operation":"charge","run_id":"r","causal_id":"c"}`, InvalidRequest, "payload", "required"},
		{decodeError[AdmitRequest], `{"effect_id":"E"}`, InvalidRequest, "binding_digest", "required"},
		{decodeError[GetRequest], `{}`, InvalidRequest, "effect_id", `identify the effect by "effect_id"`},
		{decodeError[GetRequest], `{"run_id":"r"}`, InvalidRequest, "effect_id", `identify the effect by "effect_id"`},
		{decodeError[GetRequest], `{"effect_id":"E","run_id":"r"}`, InvalidRequest, "effect_id", "only one"},
		{decodeError[GetRequest], `{"run_id":"r","idempotency_key":"ek_1"}`, InvalidRequest, "effect_id", "only one"},
		{decodeError[GetRequest], `{"intent_sha256":"1","idempotency_key":"ek_1"}`, InvalidRequest, "effect_id", "only one"},
		{decodeError[GetRequest], `{"effect_id":"E","min_position":"last"}`, InvalidRequest, "min_position", "position"},
		{decodeError[ListRequest], `{"state":"gone"}`, InvalidRequest, "state", "prepared"},
		{decodeError[ListRequest], `{"limit":-1}`, InvalidRequest, "limit", "0 to"},
		{decodeError[ListRequest], `{"since":"1"}`, InvalidRequest, "since", "RFC 3339"},
		{decodeError[TaskOpenRequest], `{"task_id":"t","budgets":{"usd":1}}`, InvalidRequest, "expires_at", "required"},
		{decodeError[TaskOpenRequest], `{"task_id":"t","expires_at":"2026-01-01T00:00:00Z","holders":["main/p","main"]}`, InvalidRequest, "holders.1", "TENANT"},
		{decodeError[TaskOpenRequest], `{"task_id":"t","expires_at":"2026-01-01T00:00:00Z","holders":"main/p"}`, InvalidRequest, "holders", "must be an array"},
		{decodeError[SettleRequest], `{"effect_id":"E","outcome":"succeeded"}`, InvalidRequest, "evidence", "object"},
		{decodeError[SettleRequest], `{"effect_id":"E","outcome":"unknown","evidence":{}}`, InvalidRequest, "outcome", "succeeded"},
		{decodeError[ReconcileRequest], `{"effect_id":"E","method":"guess"}`, InvalidRequest, "method", "query"},
		{decodeError[RunRequest], `{"run_id":"r","outcome":"fine"}`, InvalidRequest, "outcome", "succeeded"},
		{decodeError[EmptyRequest], `{"a":1}`, InvalidRequest, "a", "unknown field"},
	} {
		got := c.decode([]byte(c.body))
		if got == nil {
			t.Errorf("%.200s is accepted", c.body)
			continue
		}
		if got.Code != c.code || got.Field != c.field || !strings.Contains(got.Message, c.text) || strings.Contains(got.Message, secret) {
			t.Errorf("%.200s: got %+v, want %s %q %q", c.body, got, c.code, c.field, c.text)
		}
	}
}

func decodeError[T any](body []byte) *Error {
	_, r := Decode[T](body)
	return r
}

// The request digest (`request_sha256`) covers exactly the JSON members that were sent, and treats
// a null member as absent (specification section 3).
func TestRequestDigest(t *testing.T) {
	digest := func(members string) events.Digest {
		t.Helper()
		r, refusal := Decode[SubmitRequest]([]byte(submitBodyPrefix + members + "}"))
		if refusal != nil {
			t.Fatalf("%s: %v", members, refusal)
		}
		return r.Digest()
	}
	base := digest("")
	want := events.DigestBytes([]byte(`{"expires_at":null,"max_cost":null,"operation":"charge","payload_sha256":"` +
		string(events.DigestBytes([]byte(`{"a":[],"b":1}`))) + `","precondition":null,"task_id":"t","v":1,"version":null}`))
	if base != want {
		t.Errorf("got %s, want %s", base, want)
	}
	for _, same := range []string{`,"version":null`, `,"max_cost":null,"expires_at":null,"precondition":null`, `,"wait":"none","timeout_ms":1`, `,"service":"s"`} {
		if digest(same) != base {
			t.Errorf("%s changes the digest", same)
		}
	}
	if digest(`,"require":["query","audit"]`) != digest(`,"require":["audit","query","audit"]`) {
		t.Error("the order of the required guarantees changes the digest")
	}
	seen := map[events.Digest]string{base: "nothing"}
	for _, other := range []string{`,"version":1`, `,"max_cost":{}`, `,"max_cost":{"usd":0}`, `,"precondition":{}`, `,"precondition":""`,
		`,"expires_at":"2026-01-01T00:00:00Z"`, `,"expires_at":"2026-01-01T01:00:00+01:00"`, `,"require":["query"]`, `,"require":["audit","query"]`} {
		d := digest(other)
		if seen[d] != "" {
			t.Errorf("%s has the digest of %s", other, seen[d])
		}
		seen[d] = other
	}
}

// Re-encoding a request, as the Go client does, preserves its digest.
func TestRequestDigestSurvivesEncoding(t *testing.T) {
	r, refusal := Decode[PrepareRequest]([]byte(submitBodyPrefix + `,"max_cost":{},"precondition":{"etag":"1"}}`))
	if refusal != nil {
		t.Fatal(refusal)
	}
	body, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	again, refusal := Decode[PrepareRequest](body)
	if refusal != nil || again.Digest() != r.Digest() {
		t.Errorf("%s: %v", body, refusal)
	}
}

func TestErrorCodesMapToHTTPErrorStatuses(t *testing.T) {
	for code, status := range Codes() {
		if code.Status() != status || status < 400 || status > 599 {
			t.Errorf("%s: %d", code, status)
		}
	}
	if Code("nonsense").Status() != 500 {
		t.Error("unknown code")
	}
}

func TestCallerIsParsedFromAPISubject(t *testing.T) {
	tenant, principal, ok := CallerOf(APISubject("main", "producer", EffectSubmit))
	if !ok || tenant != "main" || principal != "producer" {
		t.Error(tenant, principal, ok)
	}
	for _, bad := range []string{"effects.api._.ledger.effect.get", "effects.api.main.producer.effect", "effects.api.main.producer.effect.get.x",
		"effects.log", "effects.api.MAIN.producer.effect.get", "effects.api.main..effect.get"} {
		if _, _, ok := CallerOf(bad); ok {
			t.Errorf("%s is a caller", bad)
		}
	}
}

// Decode never panics. If it accepts a request, then it also accepts the re-encoded request, and
// both have the same digest.
func FuzzWireDecode(f *testing.F) {
	f.Add([]byte(submitBodyPrefix + `}`))
	f.Add([]byte(submitBodyPrefix + `,"version":1,"max_cost":{"usd":1},"expires_at":"2026-01-01T00:00:00Z","service":"s","wait":"terminal","timeout_ms":5}`))
	f.Add([]byte(`{"effect_id":"E","outcome":"failed","evidence":{"who":"x"}}`))
	f.Add([]byte(`{"task_id":"t","budgets":{"usd":1},"holders":["main/p"],"expires_at":"2026-01-01T00:00:00Z"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		roundTripRequest[TaskOpenRequest](t, body)
		roundTripRequest[TaskCloseRequest](t, body)
		roundTripRequest[AdmitRequest](t, body)
		roundTripRequest[GetRequest](t, body)
		roundTripRequest[ListRequest](t, body)
		roundTripRequest[ApprovalRequest](t, body)
		roundTripRequest[SettleRequest](t, body)
		roundTripRequest[RunRequest](t, body)
		first, second, ok := roundTripRequest[SubmitRequest](t, body)
		if ok && first.Digest() != second.Digest() {
			t.Fatalf("%s: the digest changes", body)
		}
	})
}

func roundTripRequest[T any](t *testing.T, body []byte) (first, second T, ok bool) {
	first, refusal := Decode[T](body)
	if refusal != nil {
		if refusal.Code != InvalidRequest && refusal.Code != InvalidPayload {
			t.Fatalf("code of %v", refusal)
		}
		return first, second, false
	}
	sent, err := json.Marshal(first)
	if err != nil {
		t.Fatalf("%T: %v", first, err)
	}
	second, refusal = Decode[T](sent)
	if refusal != nil {
		t.Fatalf("%s became %s: %v", body, sent, refusal)
	}
	return first, second, true
}

func BenchmarkDecode(b *testing.B) {
	body := []byte(submitBodyPrefix + `,"service":"billing","wait":"terminal","timeout_ms":2000}`)
	b.ReportAllocs()
	for b.Loop() {
		r, refusal := Decode[SubmitRequest](body)
		if refusal != nil {
			b.Fatal(refusal)
		}
		_ = r.Digest()
	}
}
