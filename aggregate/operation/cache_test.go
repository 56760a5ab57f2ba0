package operation

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// numberedContract returns the source of the example contract, with i appended to the operation
// name and the secret name to make them unique.
func numberedContract(t testing.TB, i int) []byte {
	text := strings.ReplaceAll(chargeContractSource(t), "CHARGE_TOKEN", fmt.Sprintf("TOKEN_%d", i))
	renamed := strings.Replace(text, "name: charge", fmt.Sprintf("name: charge-%d", i), 1)
	if renamed == text {
		t.Fatal("the example contract has no name to replace")
	}
	return []byte(renamed)
}

// Each compiled contract uses only a small amount of memory, because all contracts share their CEL
// environments.
func TestMemoryPerContract(t *testing.T) {
	const maxBytes = 100 << 10
	contracts := tiertest.Pick(40, 200, 200)
	kept := make([]*Contract, contracts)
	mustCompile(t, string(numberedContract(t, contracts))) // build the shared environments first
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	before := heap()
	for i := range kept {
		kept[i] = mustCompile(t, string(numberedContract(t, i)))
	}
	if each := (heap() - before) / int64(contracts); each > maxBytes {
		t.Fatalf("a contract uses %d bytes, want at most %d", each, maxBytes)
	}
	runtime.KeepAlive(kept)
}

// Identical source text is compiled only once, but each caller gets a contract with the file name
// that the caller passed in.
func TestContractCache(t *testing.T) {
	text := numberedContract(t, 1)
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

// Propose applies its stricter checks even if Compile has already accepted and cached the same
// source.
func TestCacheDoesNotBypassPropose(t *testing.T) {
	text := []byte(strings.Replace(chargeContractSource(t), "name: charge", "name: charge-long", 1) +
		"preview: {query: {method: GET, url: \"http://127.0.0.1:8099/x\"}, show: response.json, guarantees: " + strings.Repeat("x", maxExplanationBytes+1) + ", checked_again: y}\n")
	for range 2 {
		if _, err := Compile("log", text); err != nil {
			t.Fatal(err)
		}
		if _, err := Propose("file", text); err == nil {
			t.Fatal("Propose accepted the contract")
		}
	}
}
