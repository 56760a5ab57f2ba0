package match

import (
	"slices"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestKeyIsFoundWithoutItsEscapes(t *testing.T) {
	missed := []Class{OnlyInStatement, OnlyInLedger}
	for name, c := range map[string]struct {
		keys []string
		text string
		want []Class
	}{
		"slash":                  {[]string{"Nord A%2FS/A-4"}, "Nord A/S/A-4", []Class{Agrees}},
		"percent sign":           {[]string{"100%25 Bio/A-4"}, "100% Bio/A-4", []Class{Agrees}},
		"escaped":                {[]string{"Nord A%2FS/A-4"}, "Nord A%2FS/A-4", []Class{Agrees}},
		"the last value is kept": {[]string{"Nord/A%2F4"}, "Nord/A/4", missed},
		"another invoice":        {[]string{"Nord A%2FS/A-4"}, "Nord A/S/A-41", missed},
		"two keys read alike":    {[]string{"A%2FB%2FC/D", "A%2FB/C/D"}, "A/B/C/D", []Class{Ambiguous}},
		"one of them is literal": {[]string{"Nord A/S/7", "Nord A%2FS/7"}, "Nord A/S/7", []Class{Ambiguous}},
	} {
		for _, by := range []By{ByBusinessKey, ByStep} {
			var effects []wire.Effect
			for _, key := range c.keys {
				effects = append(effects, newEffect("paid", key, 1250))
			}
			o := Options{By: by, KeyTemplate: "invoice/${payload.supplier}/${payload.invoice}"}
			r, err := compare(effects, "Text,Amount\nTransfer "+c.text+",-12.50\n", o, Layout{})
			if err != nil {
				t.Fatal(err)
			}
			var got []Class
			for _, f := range r.Findings {
				got = append(got, f.Class)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%s, by %s: classes = %v, want %v", name, by, got, c.want)
			}
		}
	}
}

func TestEveryRowWithASharedSpellingIsAmbiguous(t *testing.T) {
	effects := []wire.Effect{newEffect("paid", "Nord A/S/7", 1250), newEffect("paid", "Nord A%2FS/7", 1250)}
	r, err := compare(effects, "Text,Amount\nNord A/S/7,-12.50\nTransfer Nord A/S/7,-12.50\nNord A/S/7,-12.50\n", Options{By: ByStep}, Layout{})
	if err != nil {
		t.Fatal(err)
	}
	isOther := func(f Finding) bool { return f.Class != Ambiguous || len(f.Entries) != 2 }
	if len(r.Findings) != 3 || slices.ContainsFunc(r.Findings, isOther) {
		t.Errorf("findings = %+v, want three that name both effects", r.Findings)
	}
}
