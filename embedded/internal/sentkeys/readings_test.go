package sentkeys

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const invoiceKey = "${payload.a}/${payload.b}"

// newKeyWorld returns a ledger whose operation "pay" has one version for each unique.key.
func newKeyWorld(templates ...string) *rehearsal.World {
	w := rehearsal.New()
	for i, key := range templates {
		w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf("name: pay\nversion: %d\ninput: {type: object}\nresource: bank\n"+
			"adapter: {kind: http, method: POST, url: 'https://bank.example/pay'}\nexposes: [a, b, c]\nunique: {key: %q}\n", i+1, key))})
	}
	return w
}

func listKeys(t *testing.T, w *rehearsal.World, o events.OperationName, lines ...string) Summary {
	t.Helper()
	list, summary, err := scanAndRead([]byte(strings.Join(lines, "\n")), w.State, o, w.At)
	if err != nil {
		t.Fatal(err)
	}
	if refusal := w.Do(aggregate.RecordAlreadySent(list)).Refusal; refusal != nil {
		t.Fatal(refusal)
	}
	return summary
}

func removeKeys(w *rehearsal.World, name string, lines ...string) error {
	changes, _, err := Removal(lines, w.State, name, w.At)
	for _, change := range changes {
		w.Do(aggregate.RecordAlreadySent(change))
	}
	return err
}

func randomValue(r *rand.Rand) string {
	pieces := []string{"/", "/", "%", "%2F", "%25", "／", "％", " ", "-", ":", "_", "A", "ß", "U\u0308", "7", "x"}
	value := pieces[r.IntN(len(pieces))]
	for range r.IntN(3) {
		value += pieces[r.IntN(len(pieces))]
	}
	if strings.TrimSpace(value) == "" {
		return "7"
	}
	return value
}

// The contract itself gives the key that a line must stop, whether the line has escapes or not.
func TestLineStopsTheKeyOfItsValues(t *testing.T) {
	r := rand.New(rand.NewPCG(tiertest.Seed(t), 0))
	for _, form := range []string{"A/B", "Inv/A/B/C/end", "A:B/C", "A - B", "A B", "A_B", "AxB/C", "A%B", "A／B", "AB/C", "n/A"} {
		key := strings.NewReplacer("A", "${payload.a}", "B", "${payload.b + {'}': ''}['}']}", "C", "${payload.c}").Replace(form)
		w := newKeyWorld(key)
		for range 60 {
			a, b, c := randomValue(r), randomValue(r), randomValue(r)
			if strings.Contains(form, "AB") { // spaces between adjacent values leave no trace of their position
				a, b = strings.TrimSpace(a), strings.TrimSpace(b)
			}
			contract := w.State.Operation("pay", 1).Contract
			want, err := contract.BusinessKeyFor(contract, map[string]any{"a": a, "b": b, "c": c})
			if err != nil {
				t.Fatal(err)
			}
			for _, line := range []string{strings.NewReplacer("A", a, "B", b, "C", c).Replace(form), want} {
				listKeys(t, w, "pay", line)
				if got := w.State.KnownKeys("pay", w.At).RecordedFor; got[want] == nil {
					t.Fatalf("%s: the line %q records %q, want %q among them", form, line, got, want)
				}
				err := removeKeys(w, "pay", line)
				if left := w.State.KnownKeys("pay", w.At).RecordedFor; err != nil || len(left) > 0 {
					t.Fatalf("%s: removing %q leaves %q, error = %v; want nothing left", form, line, left, err)
				}
			}
		}
	}
}

func TestReadingsOfBusinessKey(t *testing.T) {
	for _, c := range []struct {
		templates []string
		line      string
		want      []string
	}{
		{[]string{invoiceKey}, "Acme/INV-3", []string{"acme/inv-3"}},
		{[]string{invoiceKey}, "Nord A/S/INV-3", []string{"nord a/s/inv-3", "nord a%2fs/inv-3"}},
		{[]string{invoiceKey}, "nord a%2Fs/5%", []string{"nord a%2fs/5%", "nord a%252fs/5%"}},
		{[]string{"${payload.a} / ${payload.b}"}, "a/7", []string{"a/7", "a / 7"}},
		{[]string{"${payload.a}", invoiceKey}, "a/s/7", []string{"a/s/7", "a%2fs/7"}},
		{[]string{"$${${payload.a}/${payload.b}"}, "${a/s/7", []string{"${a/s/7", "${a%2fs/7"}},
	} {
		w := newKeyWorld(c.templates...)
		list, got, err := scanAndRead([]byte(c.line), w.State, "pay", w.At)
		want := Summary{Operation: "pay", New: 1, Recorded: 1, Ambiguous: len(c.want) - 1, LacksIdempotencyKeys: true}
		if err != nil || got != want || !slices.Equal(list.BusinessKeys, c.want) {
			t.Errorf("%q: keys = %q, summary = %+v, error = %v; want %q and %+v", c.line, list.BusinessKeys, got, err, c.want, want)
		}
	}
}

func TestReadingsDoNotMakeUpForMissingBusinessKeys(t *testing.T) {
	w := newKeyWorld(invoiceKey)
	if got := listKeys(t, w, "pay", "a/b/c/d", string(sampleKey), "ek_"+string(events.DigestOf("2"))); !got.LacksBusinessKeys {
		t.Errorf("summary = %+v, want lacks_business_keys", got)
	}
}

func TestLineStopsTheCallOfItsValues(t *testing.T) {
	for line, keys := range map[string][]string{
		"Nord A/S/INV/3": {"Nord A/S/INV/3", "Nord A%2FS/INV%2F3", "Nord A%2FS%2FINV/3", "Nord A/S%2FINV%2F3", "Nord A%2FS/INV/3"},
		"a/b/%2F/7":      {"a%2Fb/%252F/7"},
		"a%2Fb/7":        {"a%2Fb/7", "a%252Fb/7"},
		"5%:7":           {"5%25:7"},
		"12:30:7":        {"12%3A30:7", "12:30%3A7"},
		"ORD-7-3":        {"ORD%2D7-3"},
	} {
		w := newCallWorld(t, "")
		begin(w, "ORD%2D1-1") // shows that a hyphen separates the values
		if got := listKeys(t, w, "job", "old", line); got.New != 1 || got.Known != 1 || got.Ambiguous != 1 {
			t.Errorf("%q: summary = %+v, want 1 new, 1 known and 1 ambiguous key", line, got)
		}
		for _, key := range keys {
			if _, refusal := begin(w, key); refusal == nil || refusal.Code != wire.DuplicateEffect {
				t.Errorf("%q: refusal of %q = %v, want duplicate_effect", line, key, refusal)
			}
		}
		if err := removeKeys(w, "job", line); err != nil {
			t.Fatal(err)
		}
		for _, key := range keys {
			fingerprint := operation.KeyFingerprint(string(w.State.KeyOfCall("main", "job", key)))
			if w.State.KnownKeys("job", w.At).Idempotency[fingerprint] == aggregate.KeyRecorded {
				t.Errorf("%q: %q is still recorded, want it removed", line, key)
			}
		}
	}
}

func TestRemovalKeepsTheKeysOfOtherLines(t *testing.T) {
	for _, pair := range [][2]string{{"a/s/7", "a%2Fs/7"}, {"5%/7", "5%25/7"}} {
		for _, name := range []string{"pay", "main/pay", "job", "main/job"} {
			w, o := newKeyWorld(invoiceKey), events.OperationName(strings.TrimPrefix(name, "main/"))
			lines := pair[:]
			if o == "job" {
				w, lines = newCallWorld(t, ""), append(lines, "old")
			}
			listKeys(t, w, o, lines...)
			for i, line := range pair {
				err := removeKeys(w, name, line)
				if err == nil || !strings.Contains(strings.ToLower(err.Error()), "listed line "+strconv.Quote(strings.ToLower(pair[1-i]))) {
					t.Errorf("%s: error for %q = %v, want a refusal that names %q", name, line, err, pair[1-i])
				}
			}
			if err := removeKeys(w, name, pair[:]...); err != nil {
				t.Errorf("%s: error for both of %q = %v, want none", name, pair, err)
			}
		}
	}
}

func TestLedgersOwnKeyRemovesOnlyThatReading(t *testing.T) {
	w := newKeyWorld(invoiceKey)
	listKeys(t, w, "pay", "Nord A/S/7")
	err := removeKeys(w, "pay", "nord a%2fs/7")
	if left := w.State.KnownKeys("pay", w.At).RecordedFor; err != nil || len(left) != 1 || left["nord a/s/7"] == nil {
		t.Errorf("recorded keys = %q, error = %v; want only the literal line", left, err)
	}
}

func TestLineWithTooManyReadingsIsRefusedByName(t *testing.T) {
	slashes := strings.Repeat("a/", 100) + "a"
	for key, line := range map[string]string{
		strings.Repeat("${payload.a}/", 9) + "${payload.b}": slashes,
		strings.Repeat("${payload.a}", 9):                   strings.Repeat("z", 1000),
	} {
		w := newKeyWorld(key)
		if _, _, err := scanAndRead([]byte(line), w.State, "pay", w.At); err == nil || !strings.Contains(err.Error(), "line 1") {
			t.Errorf("%s: error = %v, want a refusal of line 1", key, err)
		}
	}
	w := newCallWorld(t, "")
	if _, _, err := scanAndRead([]byte("old\n"+slashes), w.State, "job", w.At); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("error = %v, want a refusal of line 2", err)
	}
}

func TestRemovalNamesTheOtherKeysThatItFrees(t *testing.T) {
	for name, other := range map[string]string{"pay": "ost a%2fs/3", "main/pay": "ost a%2fs/3", "job": "Ost A%2FS/3"} {
		w, o, lines := newKeyWorld(invoiceKey), events.OperationName("pay"), []string{"Ost A/S/3", "West/4"}
		if name == "job" {
			w, o, lines = newCallWorld(t, ""), "job", append(lines, "old")
		}
		listKeys(t, w, o, lines...)
		if _, others, err := Removal(lines[:1], w.State, name, w.At); err != nil || !slices.Contains(others, other) {
			t.Errorf("%s: other keys = %q, %v, want %q among them", name, others, err, other)
		}
		if _, others, err := Removal(lines[1:2], w.State, name, w.At); err != nil || len(others) > 0 {
			t.Errorf("%s: other keys of a plain line = %q, %v, want none", name, others, err)
		}
	}
}
