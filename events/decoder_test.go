package events

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// checkDecodersAgree checks that the JSON library and the fast decoder produce the same result. It
// reports whether the fast decoder accepted the input.
func checkDecodersAgree(t rapid.TB, body []byte) (taken bool) {
	t.Helper()
	own, taken := openFastPath(body, DigestBytes(body))
	if !taken {
		return false
	}
	byLibrary, err := openWithJSONLibrary(body)
	if err != nil {
		t.Fatalf("the fast decoder accepted input that the library rejects with %v:\n%s", err, body)
	}
	if !reflect.DeepEqual(own, byLibrary) {
		t.Fatalf("%s\n own %+v\nwant %+v", body, own.Entry, byLibrary.Entry)
	}
	return true
}

// The fast decoder accepts every entry in the golden files (invariant E6).
func TestFastDecoderAcceptsGoldenEntries(t *testing.T) {
	files, err := filepath.Glob(filepath.Join("testdata", "golden", "*.json"))
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		body, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasPrefix(filepath.Base(file), "entry.") {
			body = sealRaw(string(body))
		}
		if !checkDecodersAgree(t, body) {
			t.Errorf("%s falls back to the library", file)
		}
	}
	if !checkDecodersAgree(t, Seal(typicalEntry()).Body) {
		t.Error("the typical entry falls back to the library")
	}
}

func TestDecoderAgreesWithLibrary(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := sampleEntry()
		e.Events = nil
		for range rapid.IntRange(1, 3).Draw(t, "events") {
			var ev Event
			fillWithRandomValue(t, reflect.ValueOf(&ev).Elem())
			d := reflect.New(reflect.TypeOf(rapid.SampledFrom(Types()).Draw(t, "type"))).Elem()
			fillWithRandomValue(t, d)
			ev.V, ev.Data = Format, d.Interface().(Data)
			ev.Type = ev.Data.Type()
			e.Events = append(e.Events, ev)
		}
		checkDecodersAgree(t, Seal(e).Body)
	})
}

// The fast decoder and the JSON library must agree on slightly corrupted entries, which are the
// inputs most likely to reveal a difference between them.
func TestDecodersAgreeOnDamagedEntries(t *testing.T) {
	random := rand.New(rand.NewPCG(tiertest.Seed(t), 2))
	pieces := []string{"", " ", `"`, `\`, `\u00e4`, `\n`, "\xff", "ä", "0", "-0", "-", "1", "00", ".0", "e1", "9007199254740992", "null", "true", "false", "{}", "[]", `""`,
		"{", "}", "[", "]", ",", ":", `,"v":1`, `"1.0"`, `"1970-01-01T00:00:00Z"`, `{"a":1,"a":2}`, `{"b":1,"a":2}`, "0.0"}
	var whole []string
	for _, d := range slices.Concat(sampleData, sampleDataAfterFormat1) {
		e := sampleEvent(d)
		whole = append(whole, string(sealRaw(string(CanonicalOf(&e)))))
	}
	whole = append(whole, string(Seal(typicalEntry()).Body))
	for range tiertest.Pick(5_000, 100_000, 100_000) {
		body := whole[random.IntN(len(whole))]
		from := random.IntN(len(body))
		to := min(len(body), from+random.IntN(4))
		if random.IntN(2) == 0 { // replace a whole value
			from += strings.IndexAny(body[from:], ":}") + 1
			to = from + jsonValueLen([]byte(body[from:]))
		}
		checkDecodersAgree(t, []byte(body[:from]+pieces[random.IntN(len(pieces))]+body[to:]))
	}
}

// A decoded entry does not share memory with its input, and it does not change when other entries
// are decoded later.
func TestDecodedEntryDoesNotAliasInput(t *testing.T) {
	body := Seal(sampleEntry()).Body
	s, err := Open(bytes.Clone(body))
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range Types() {
		if _, err := Open(sealRaw(string(CanonicalOf(sampleEvent(d))))); err != nil {
			t.Fatal(err)
		}
	}
	clear(s.Body)
	if again := Seal(s.Entry); !bytes.Equal(again.Body, body) {
		t.Errorf("%s became %s", body, again.Body)
	}
}

// The decoder rejects an empty string as a timestamp. It must not mistake an unused slot in the
// timestamp cache for a cache hit.
func TestDecoderRejectsEmptyTime(t *testing.T) {
	r := reader{rest: []byte(`""`)}
	if at := Instant(7); r.readInstant(&at) {
		t.Errorf("an empty string decoded as the time %v", at)
	}
}
