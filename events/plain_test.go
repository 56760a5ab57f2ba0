package events

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"
	"strings"
	"testing"
)

// Whatever byte of a request is changed, added or removed, the shortcut declines or agrees with the library.
func TestSortPlainObjectAgreesWithLibrary(t *testing.T) {
	request := []byte(`{"b":{"a":[1,null],"b":true},"a!":"x","a":-10,"":0}`)
	if _, ok := sortPlainObject(request); !ok {
		t.Fatalf("%s was declined, want it sorted", request)
	}
	inputs := [][]byte{[]byte(`{"b":1,"a":` + strings.Repeat("[", MaxDepth) + strings.Repeat("]", MaxDepth) + `}`)}
	for i := range request {
		inputs = append(inputs, request[:i], request[i:], slices.Concat(request[:i], request[i+1:]))
		for c := range 256 {
			changed := append([]byte{byte(c)}, request[i+1:]...)
			inputs = append(inputs, slices.Concat(request[:i], changed), slices.Concat(request[:i+1], changed))
		}
	}
	for _, input := range inputs {
		got, ok := sortPlainObject(input)
		if !ok {
			continue
		}
		want, err := jsontext.AppendFormat(nil, input, canonicalOptions)
		if problem, _ := findBoundsViolation(input, MaxDepth); err != nil || problem != "" || !bytes.Equal(got, want) {
			t.Errorf("sortPlainObject(%s) = %s, want %s (%v %s)", input, got, want, err, problem)
		}
	}
}
