package operation

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/tiertest"
)

// named is the contract of the tests under another name, with a secret of its own.
func named(t testing.TB, i int) []byte {
	text := strings.ReplaceAll(chargeText(t), "CHARGE_TOKEN", fmt.Sprintf("TOKEN_%d", i))
	renamed := strings.Replace(text, "name: charge", fmt.Sprintf("name: charge-%d", i), 1)
	if renamed == text {
		t.Fatal("the name is elsewhere")
	}
	return []byte(renamed)
}

// What a contract takes is its own: what all contracts need is there once.
func TestManyContracts(t *testing.T) {
	const most = 100 << 10
	contracts := tiertest.Pick(40, 200, 200)
	kept := make([]*Contract, contracts)
	mustCompile(t, string(named(t, contracts))) // what all need
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	for i := range kept {
		kept[i] = mustCompile(t, string(named(t, i)))
	}
	if each := (heap() - before) / int64(contracts); each > most {
		t.Fatalf("a contract takes %d bytes, want at most %d", each, most)
	}
	runtime.KeepAlive(kept)
}

// Each fold of the log and the owner's files have a text compiled once, under the name
// that they have for it.
func TestSharedContract(t *testing.T) {
	text := named(t, 1)
	first, err := Compile("charge/1", text)
	if err != nil {
		t.Fatal(err)
	}
	second, err := Propose("operations/charge.yaml", text)
	if err != nil {
		t.Fatal(err)
	}
	if first.schema != second.schema {
		t.Fatal("compiled twice")
	}
	if first.File != "charge/1" || second.File != "operations/charge.yaml" || first.Digest != second.Digest {
		t.Fatalf("%s %s", first.File, second.File)
	}
}

// That the log has a contract does not let the owner propose it again under rules that
// have become stricter.
func TestSharedIsNotProposed(t *testing.T) {
	text := []byte(strings.Replace(chargeText(t), "name: charge", "name: charge-long", 1) +
		"preview: {query: {method: GET, url: \"http://127.0.0.1:8099/x\"}, show: response.json, guarantees: " + strings.Repeat("x", maxPromise+1) + ", checked_again: y}\n")
	for range 2 {
		if _, err := Compile("log", text); err != nil {
			t.Fatal(err)
		}
		if _, err := Propose("file", text); err == nil {
			t.Fatal("proposed")
		}
	}
}
