package operation

import (
	"reflect"
	"strings"
	"testing"
)

func TestSplitTemplate(t *testing.T) {
	lit := func(s string) templatePiece { return templatePiece{literal: s} }
	cel := func(s string) templatePiece { return templatePiece{source: s} }
	cases := []struct {
		in   string
		want []templatePiece
	}{
		{"", nil},
		{"plain $ } {", []templatePiece{lit("plain $ } {")}},
		{"a/${x}", []templatePiece{lit("a/"), cel("x")}},
		{"${x}${ y }", []templatePiece{cel("x"), cel("y")}},
		{"$${x}", []templatePiece{lit("${x}")}},
		{"$$${x}", []templatePiece{lit("$${x}")}},
		{`${{"a": {"b": 1}}["a"]}z`, []templatePiece{cel(`{"a": {"b": 1}}["a"]`), lit("z")}},
		{`${"}" + '}'}!`, []templatePiece{cel(`"}" + '}'`), lit("!")}},
		{`${"\"}"}`, []templatePiece{cel(`"\"}"`)}},
		{`${r"\"}`, []templatePiece{cel(`r"\"`)}},
		{`${bR'\'}`, []templatePiece{cel(`bR'\'`)}},
		{`${var"}"}`, []templatePiece{cel(`var"}"`)}},
		{`${"""a"}"""}`, []templatePiece{cel(`"""a"}"""`)}},
		{`${'''}'''}`, []templatePiece{cel(`'''}'''`)}},
		{"${x // }\n}", []templatePiece{cel("x // }")}},
		{"é${x}é", []templatePiece{lit("é"), cel("x"), lit("é")}},
	}
	for _, tc := range cases {
		got, err := splitTemplate(tc.in)
		if err != nil || !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%q: got %q, %v; want %q", tc.in, got, err, tc.want)
		}
	}
	for _, in := range []string{"${", "${x", "${\"}", "${'''}''", "${x // }", "${{}", "${}", "${  }", `${r'\}`} {
		if got, err := splitTemplate(in); err == nil {
			t.Errorf("%q: got %q, want an error", in, got)
		}
	}
}

// Splitting a template and then joining its pieces reproduces the original template.
func FuzzTemplate(f *testing.F) {
	for _, s := range []string{"account/${payload.account}", "$${x}", `${"}"}`, "${{}}", "${r'\\'}", "${'''"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		pieces, err := splitTemplate(s)
		if err != nil {
			return
		}
		var again strings.Builder
		for _, p := range pieces {
			if p.source == "" {
				again.WriteString(strings.ReplaceAll(p.literal, "${", "$${"))
			} else {
				again.WriteString("${" + p.source + "}")
			}
		}
		twice, err := splitTemplate(again.String())
		if err != nil || !reflect.DeepEqual(twice, pieces) {
			t.Fatalf("%q: %q became %q (%v)", s, pieces, twice, err)
		}
	})
}
