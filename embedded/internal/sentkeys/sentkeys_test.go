package sentkeys

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const uuid = "fb49be9c-d4ed-8f9c-938b-b1e58fa9fe03"

func scanAndRead(saved []byte, s *aggregate.State, o events.OperationName, at events.Instant) (home.SentKeys, Summary, error) {
	return Read(saved, s, o, s.ScanKeys(at, o)[o])
}

func bill(account string) aggregate.Prepare {
	return rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"`+account+`","amount":5}`, "run", events.CausalID(account))
}

// newWorld returns a ledger with one tenant, whose keys have the given idempotency.format.
func newWorld(format string) *rehearsal.World {
	w := rehearsal.New()
	w.Do(aggregate.ChangeAccess{Users: slices.DeleteFunc(rehearsal.Users(), func(u events.User) bool { return u.Tenant != "main" })})
	w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(strings.Replace(rehearsal.Bill(1).Text, "idempotency: {", `idempotency: {format: "`+format+`", `, 1))})
	w.Do(aggregate.ChangePolicy{Text: rehearsal.BillPolicy})
	return w
}

// send returns the idempotency key that the service receives.
func send(w *rehearsal.World, account string, o events.Outcome) string {
	id := w.Do(w.Claim(w.Do(bill(account)).EffectID)).EffectID
	w.Do(w.Report(id, o, nil))
	return string(w.State.Operation("bill", 0).Contract.KeySent(w.State.Effect(id).Prepared.Binding.IdempotencyKey))
}

func TestEveryFormatOfKeyStopsItsRequest(t *testing.T) {
	seen := map[string]bool{}
	for _, format := range []string{"${key}", "${hex32}", "${hex40}", "${uuid}", "${uuid4}", "Cafe${hex32}-01", "pay_${key}"} {
		w := newWorld(format)
		old, lost := send(w, "old", events.OutcomeSucceeded), send(newWorld(format), "lost", events.OutcomeSucceeded)
		list, got, err := scanAndRead([]byte("Key\n"+old+"\n"+strings.ToUpper(lost)+"\n"+lost), w.State, "bill", w.At)
		want := Summary{Operation: "bill", Known: 1, New: 1, Recorded: 1, Skipped: 1, FirstSkipped: `line 1 ("Key")`, LacksBusinessKeys: true}
		if err != nil || got != want || seen[lost] {
			t.Fatalf("%s: summary for %s = %+v, %v; want %+v for a new form", format, lost, got, err, want)
		}
		seen[lost] = true
		w.Do(aggregate.RecordAlreadySent(list))
		if d := w.Do(bill("lost")); d.Refusal != nil || !w.State.Effect(d.EffectID).IsFromGap() {
			t.Errorf("%s: refusal = %v, want an effect from the gap", format, d.Refusal)
		}
		if _, _, err := scanAndRead([]byte(old+"\n"+lost[:30]), w.State, "bill", w.At); err == nil {
			t.Errorf("%s: a truncated key is accepted, want an error", format)
		}
	}
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	w := newWorld("${key}")
	old := send(w, "old", events.OutcomeSucceeded)
	isOld := func(key string) bool { return key == "account/old" }
	utf16, _ := unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String("account/old\r\naccount/né\r\n")
	for _, file := range []string{
		"account/old\naccount/né", "\ufeffaccount/old\r\n\r\nACCOUNT/NE\u0301\r\n", "account/old\raccount/né\r", utf16,
		"Account no.\n\"business_key\"\n\"account/old\"\n\"account/né\"\n", ";account/old;;\n;;;\n;account/né\u00a0;;\n", old + "\n\ufeffaccount/né\n",
	} {
		if got, _, err := scanAndRead([]byte(file), w.State, "bill", w.At); err != nil || !slices.Equal(slices.DeleteFunc(got.BusinessKeys, isOld), []string{"account/né"}) {
			t.Errorf("keys of %q = %q, %v; want account/né as the only new key", file, got.BusinessKeys, err)
		}
	}
	for file, want := range map[string]string{
		" \n":                              "empty",
		"id\nch_1\n":                       `no usable key, so it is probably the wrong column: line 2 ("ch_1")`,
		"account/new":                      "such as " + old + " or account/old",
		"account/old\nnew":                 `line 2 ("new") is not`,
		"account/old\naccount/new,12.00":   "several columns",
		"7,account/new\naccount/old":       "line 1",
		"\x1b[31m" + old:                   "other text beside it",
		old + ",paid":                      "other text beside it",
		"account/old\naccount/1.23457E+15": "rounded",
		"account/old\naccount/n\u200bew":   "invisible",
		"account/old\naccount/n\xe9":       "line 2: found a character that is not valid UTF-8",
		"4\n5\naccount/old":                `line 1 ("4") is not`,
		"key\nacme\naccount/old":           `line 2 ("acme") is not`,
		"account-acme\naccount/old":        "line 1",
		old + "\n4":                        `line 2 ("4") is not`,
		old + "\npay-" + uuid:              "other text beside it",
		uuid + "\naccount/old":             "line 1",
		"PK\x03\x04":                       "workbook",
	} {
		if _, _, err := scanAndRead([]byte(file), w.State, "bill", w.At); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error for %q = %v, want %q in it", file, err, want)
		}
	}
}

// The missing history may have paid under any key that the log has, except that of a successful step.
func TestKnownKeyIsRecordedUnlessItIsTaken(t *testing.T) {
	for outcome, want := range map[events.Outcome]int{events.OutcomeSucceeded: 1, events.OutcomeNoEffect: 2, events.OutcomeUnknown: 2} {
		w := newWorld("${key}")
		file := send(w, "old", outcome) + "\naccount/old"
		if _, got, err := scanAndRead([]byte(file), w.State, "bill", w.At); err != nil || got.Known != 2 || got.Recorded != want {
			t.Errorf("%s: summary = %+v, %v; want 2 known and %d recorded", outcome, got, err, want)
		}
	}
}

func record(t *testing.T, w *rehearsal.World, file string) {
	t.Helper()
	list, _, err := scanAndRead([]byte(file), w.State, "bill", w.At)
	if err != nil {
		t.Fatal(err)
	}
	w.Do(aggregate.RecordAlreadySent(list))
}

func TestListedKeyOutlastsItsHolderAndAnEarlierList(t *testing.T) {
	w := newWorld("${key}")
	send(w, "old", events.OutcomeSucceeded)
	for range 2 {
		w.Tick(rehearsal.BillWithin * 2 / 3)
		record(t, w, "account/old")
	}
	if d := w.Do(bill("old")); d.Refusal != nil || !d.Repeat {
		t.Errorf("the holder's step: refusal = %v, repeat = %v; want its result", d.Refusal, d.Repeat)
	}
	w.Tick(rehearsal.BillWithin * 2 / 3)
	again := rehearsal.Submit(rehearsal.Producer, "bill", `{"account":"old","amount":5}`, "run", "again")
	if d := w.Do(again); d.Refusal == nil || d.Refusal.Code != wire.DuplicateEffect {
		t.Errorf("another step: refusal = %v, want duplicate_effect", d.Refusal)
	}
}

func TestFormatThatChangedDuringTheGap(t *testing.T) {
	for _, format := range []string{"${hex32}", "${hex40}", "${uuid}", "${uuid4}"} {
		w := newWorld("${key}")
		record(t, w, send(w, "old", events.OutcomeSucceeded)+"\n"+send(newWorld(format), "lost", events.OutcomeSucceeded))
		if d := w.Do(bill("lost")); d.Refusal != nil || !w.State.Effect(d.EffectID).IsFromGap() {
			t.Errorf("%s: refusal = %v, want an effect from the gap", format, d.Refusal)
		}
	}
}

func TestWrittenKeysAreReadBack(t *testing.T) {
	w, want := newWorld("${key}"), []string{"account/acme, inc 7", `account/"a"`, "account/a;", "account/a|b", "account/3"}
	got, _, err := scanAndRead([]byte(strings.Join(Lines([]string{string(sampleKey), uuid}, want), "\n")), w.State, "bill", w.At)
	if err != nil || len(got.IdempotencyKeys) != 2 || !slices.Equal(got.BusinessKeys, want) {
		t.Errorf("keys = %+v, %v; want 2 idempotency keys and %q", got, err, want)
	}
}

func TestFileMustReachBackOnceTheLogHasASend(t *testing.T) {
	w := newWorld("${key}")
	if _, _, err := scanAndRead([]byte(sampleKey), w.State, "bill", w.At); err != nil {
		t.Errorf("without a send, error = %v, want none", err)
	}
	old := send(w, "old", events.OutcomeSucceeded)
	w.Tick(10_000 * time.Hour)
	if w.Do(aggregate.Collect{Limit: 10}); w.State.EffectCount() > 0 {
		t.Fatal("the effect is live, want it collected")
	}
	for file, isAccepted := range map[string]bool{old: true, "account/old": true, string(sampleKey): false} {
		if _, _, err := scanAndRead([]byte(file), w.State, "bill", w.At); (err == nil) != isAccepted {
			t.Errorf("error for %s = %v, want accepted = %v", file, err, isAccepted)
		}
	}
}

func TestRemovalNeverGuessesTheTenant(t *testing.T) {
	keys := []string{"account/a"}
	for _, c := range []struct {
		recordedFor []events.Tenant
		name        string
		left        []events.Tenant
		err         string
	}{
		{[]events.Tenant{""}, "bill", nil, ""},
		{[]events.Tenant{""}, "main/bill", []events.Tenant{"side"}, ""},
		{[]events.Tenant{"", "main"}, "main/bill", []events.Tenant{"side"}, ""},
		{[]events.Tenant{"main", "side"}, "side/bill", []events.Tenant{"main"}, ""},
		{[]events.Tenant{"side"}, "bill", nil, "TENANT/bill=KEY"},
		{[]events.Tenant{"", "side"}, "bill", nil, "TENANT/bill=KEY"},
		{[]events.Tenant{"side"}, "main/bill", nil, "does not have the key"},
		{[]events.Tenant{""}, "absent/bill", nil, "no tenant"},
		{[]events.Tenant{""}, "/bill", nil, "no tenant"},
	} {
		t.Run(fmt.Sprint(c.recordedFor, c.name), func(t *testing.T) {
			w := newWorld("${key}")
			w.Do(aggregate.ChangeAccess{Users: rehearsal.Users()})
			for _, tenant := range c.recordedFor {
				w.Do(aggregate.RecordAlreadySent{Operation: "bill", BusinessKeys: keys, Tenant: tenant})
			}
			changes, _, err := Removal(keys, w.State, c.name, w.At)
			if c.err != "" {
				if err == nil || !strings.Contains(err.Error(), c.err) {
					t.Errorf("error = %v, want %q", err, c.err)
				}
				return
			}
			for _, change := range changes {
				w.Do(aggregate.RecordAlreadySent(change))
			}
			if left := w.State.KnownKeys("bill", w.At).RecordedFor[keys[0]]; err != nil || !slices.Equal(left, c.left) {
				t.Errorf("the key is left for %q, error = %v; want it left for %q", left, err, c.left)
			}
		})
	}
}

func TestRemovalOfIdempotencyKeyTakesNoTenant(t *testing.T) {
	w, keys := newWorld("${key}"), []string{string(sampleKey)}
	w.Do(aggregate.RecordAlreadySent{Operation: "bill", IdempotencyKeys: keys})
	if _, _, err := Removal(keys, w.State, "main/bill", w.At); err == nil || !strings.Contains(err.Error(), "without a tenant") {
		t.Errorf("error = %v, want a refusal of the tenant", err)
	}
}

func TestBusinessKeysAloneAreReportedToLapse(t *testing.T) {
	w := newWorld("${key}")
	old := send(w, "old", events.OutcomeSucceeded)
	for file, want := range map[string]bool{"account/old": true, "account/old\n" + old: false} {
		if _, got, err := scanAndRead([]byte(file), w.State, "bill", w.At); err != nil || got.KeysLapse != want {
			t.Errorf("summary of %q = %+v, %v; want keys_lapse = %v", file, got, err, want)
		}
	}
}
