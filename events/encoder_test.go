package events

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// encodeWithLibrary returns the canonical form of v as produced by the JSON library, which first
// marshals the value and then canonicalizes the result.
func encodeWithLibrary(t rapid.TB, v any) string {
	b, err := json.Marshal(v, canonicalValueOptions)
	if err == nil {
		b, err = jsontext.AppendFormat(nil, b, canonicalOptions)
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// allFieldKinds has every kind of field that the encoder supports, in non-canonical order.
type allFieldKinds struct {
	Z     string           `json:"z"`
	Inner                  // its fields are promoted
	A     *Inner           `json:"a,omitzero"`
	B     *Inner           `json:"b"`
	C     []Inner          `json:"c"`
	D     map[string]Inner `json:"d,omitempty"`
	E     map[Unit]int64   `json:"e"`
	F     []string         `json:"f,omitempty"`
	G     Instant          `json:"g,omitzero"`
	H     Position         `json:"h,omitzero"`
	I     uint64           `json:"ä"`
	J     Raw              `json:"\ue000"`
	K     Raw              `json:"😀,omitzero"`
	L     Inner            `json:"l,omitzero"`
}

type Inner struct {
	Y    bool     `json:"y"`
	X    int64    `json:"x,omitzero"`
	When Instant  `json:"when"`
	At   Position `json:"at"`
}

// Every type that is stored in the log has a specialized encoder, and that encoder produces the
// same output as the JSON library.
func TestEncoderAgreesWithLibrary(t *testing.T) {
	types := []reflect.Type{reflect.TypeFor[Event](), reflect.TypeFor[Binding](), reflect.TypeFor[Receipt]()}
	for _, d := range Types() {
		types = append(types, reflect.TypeOf(d))
	}
	for _, typ := range types {
		if cachedEncoder(typ) == nil || cachedEncoder(reflect.PointerTo(typ)) == nil {
			t.Errorf("%s has no encoder", typ)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		v := reflect.New(rapid.SampledFrom(types).Draw(t, "type"))
		fillWithRandomValue(t, v.Elem())
		if e, ok := v.Interface().(*Event); ok {
			d := reflect.New(rapid.SampledFrom(types[3:]).Draw(t, "data")).Elem()
			fillWithRandomValue(t, d)
			e.Data = d.Interface().(Data)
		}
		want := encodeWithLibrary(t, v.Interface())
		if got := string(CanonicalOf(v.Interface())); got != want {
			t.Fatalf("\n got %s\nwant %s", got, want)
		}
		if got := string(CanonicalOf(v.Elem().Interface())); got != want {
			t.Fatalf("as a value:\n got %s\nwant %s", got, want)
		}
	})
}

// Version 0.3.0 copied an empty `lifts` from a statement to its permit, whose digest must not change.
// The JSON library omits the member.
func TestEncoderKeepsEmptyLifts(t *testing.T) {
	if got := string(CanonicalOf(&Authorization{Lifts: &Lifts{}})); !strings.Contains(got, `"lifts":{}`) {
		t.Errorf("got %s, want an empty lifts member", got)
	}
}

func TestEncoderHandlesAllFieldKinds(t *testing.T) {
	inner := Inner{Y: true, X: -1 << 40, When: 1, At: Position{Seq: 1 << 50, Index: 7}}
	for _, v := range []allFieldKinds{
		{},
		{Z: "\" \\ \n \x01 \u2028 </script> \x7f ä 😀", Inner: inner, A: &inner, B: &inner, C: []Inner{inner, {}}, D: map[string]Inner{"b": {}, "a": inner},
			E: map[Unit]int64{"\ue000": 1, "😀": 2, "z": 3, "": 4, "zz": 5, "\ud7ff": 6, "\U0010ffff": 7, "\uffff": 8, "\uf000": 9}, F: []string{""}, G: 1, H: Position{Index: 1},
			I: 1<<53 - 1, J: Raw(` {"b" : [1e2, {"d":1,"c":2}], "a":"\u00e4"} `), K: Raw("null"), L: inner},
		{C: []Inner{}, D: map[string]Inner{}, E: map[Unit]int64{}, F: []string{}, J: Raw("1")},
	} {
		if cachedEncoder(reflect.TypeOf(v)) == nil {
			t.Fatal("no encoder")
		}
		if got, want := string(CanonicalOf(&v)), encodeWithLibrary(t, &v); got != want {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
	if _, err := appendCanonical(nil, struct {
		R Raw `json:"r"`
	}{Raw("{")}); err == nil {
		t.Error("an invalid raw value was encoded")
	}
}

// The specialized encoder produces the same output as the JSON library for values of type `any`.
func TestEncoderHandlesDynamicValues(t *testing.T) {
	v := map[string]any{"\ufb33": 1.5, "😀": Raw(`{"b":1,"a":2}`), "nothing": nil, "no list": []any(nil), "int": 7, "largest": MaxAmount,
		"list": []any{int64(-1), true, "\x01\xff", map[string]any{"b": "", "a": 1e21}, map[string]any(nil), Inner{}}}
	if cachedEncoder(reflect.TypeOf(v)) == nil {
		t.Error("no encoder")
	}
	if got, want := string(CanonicalOf(v)), encodeWithLibrary(t, v); got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}

// Types that the specialized encoders do not support are encoded by the JSON library instead.
func TestUnsupportedTypesUseLibrary(t *testing.T) {
	type cycle struct {
		Next *cycle `json:"next,omitzero"`
	}
	for _, v := range []any{
		struct {
			B []byte `json:"b"`
		}{[]byte("x")},
		struct {
			F float64 `json:"f"`
		}{1e21},
		struct {
			S string `json:"s,case:ignore"`
		}{"s"},
		struct {
			Inner
			X int64 `json:"x"` // shadows Inner.X
		}{X: 5},
		cycle{&cycle{}},
		any(nil),
	} {
		if v != nil && cachedEncoder(reflect.TypeOf(v)) != nil {
			t.Errorf("%T has an encoder", v)
		}
		if got, want := string(CanonicalOf(v)), encodeWithLibrary(t, v); got != want {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
}

// compareNames sorts member names in the same order as the independent RFC 8785 implementation that
// the tests use.
func TestCompareNames(t *testing.T) {
	names := []string{"", "a", "aa", "b", "\u007f", "\u0080", "ä", "\u07ff", "\u0800", "\ud7ff", "😀", "\U0010ffff", "\ue000", "\uf8ff", "\uffff", "a😀", "a\ue000"}
	for _, a := range names {
		for _, b := range names {
			if (compareNames(a, b) < 0) != lessUTF16(a, b) {
				t.Errorf("%q and %q", a, b)
			}
		}
	}
	if !slices.IsSortedFunc([]string{"\ud7ff", "😀", "\ue000"}, compareNames) {
		t.Error("surrogate pairs must sort before U+E000")
	}
}
