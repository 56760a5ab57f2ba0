package operation

import (
	"runtime"
	"strings"
	"testing"
)

// A contract that is crafted to exhaust the parser's resources is rejected with an ordinary error.
func TestPathologicalSourcesAreRejected(t *testing.T) {
	const n = maxSourceSize / 4
	texts := map[string]string{
		"lists":       strings.Repeat("[", n),
		"mappings":    strings.Repeat("{a: ", n),
		"closed":      "a: " + strings.Repeat("[", n) + strings.Repeat("]", n),
		"blocks":      buildNestedYAML(150),
		"dashes":      strings.Repeat("- ", n),
		"keys":        strings.Repeat("? ", n),
		"quotes":      "a: " + strings.Repeat(`"`, n),
		"anchors":     "a: &a [x]\nb: " + strings.Repeat("[*a, ", n/5),
		"parentheses": minimalContract("cost: {calls: '" + strings.Repeat("(", n/4) + "'}\n"),
		"sums":        minimalContract("cost: {calls: '" + strings.Repeat("1+", 2000) + "1'}\n"),
		"long":        minimalContract("cost: {calls: '" + strings.Repeat(" ", maxExpressionLen) + "1'}\n"),
	}
	for name, text := range texts {
		if _, err := Compile("x.yaml", []byte(text)); err == nil {
			t.Errorf("%s: compiled", name)
		}
	}
}

func buildNestedYAML(depth int) string {
	var out strings.Builder
	for i := range depth {
		out.WriteString(strings.Repeat(" ", i) + "a:\n")
	}
	return out.String()
}

// A deeply nested document is rejected before it is parsed, because the cost of parsing grows
// quadratically with the depth.
func TestDeepNestingIsRejectedBeforeParsing(t *testing.T) {
	for name, text := range map[string]string{
		"brackets":      strings.Repeat("[", maxSourceSize-1), // leave space for a final newline
		"block lists":   strings.Repeat("- ", maxSourceSize/2),
		"in a contract": "name: x\nversion: 1\ninput: " + strings.Repeat("{a: [", maxSourceSize/6),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := Propose("deep.yaml", []byte(text))
		runtime.ReadMemStats(&after)
		if err == nil || !strings.Contains(err.Error(), "nested more than 48 levels deep") || !strings.HasPrefix(err.Error(), "deep.yaml:") {
			t.Errorf("%s: %v", name, err)
		}
		if took := after.TotalAlloc - before.TotalAlloc; took > 100<<20 {
			t.Errorf("%s: allocated %d MiB", name, took>>20)
		}
	}
}
