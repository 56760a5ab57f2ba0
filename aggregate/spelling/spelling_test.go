package spelling

import (
	"slices"
	"strings"
	"testing"
)

func isShared(a, b [][]string) bool {
	others := Fingerprints(b...)
	return slices.ContainsFunc(Fingerprints(a...), func(f string) bool { return slices.Contains(others, f) })
}

func TestSpellingsOfOneSupplier(t *testing.T) {
	for _, group := range []string{
		"O'Brien|O’Brien|O‘Brien|Oʼbrien|O´Brien|O`Brien|OBrien|O Brien|O?Brien|O&#39;Brien|o'brien Ltd.|O'BRIEN, Limited",
		"Acme|Acme GmbH|Acme G.m.b.H.|ACME, Inc.|Acme GmbH & Co. KG|Acme GmbH und Co KG|Acme S.à r.l.|Acme Sp. z o.o.|Acme Pty Ltd|acme-gmbh|" +
			"Acme UG (haftungsbeschränkt)|Acme Co.,Ltd.|Acme Co.Ltd|Acme S.A. de C.V.|Acme A/S|„Acme“|Ａｃｍｅ|Ac\u00adme|Acme®",
		"Acme GmbH|AcmeGmbH", "Müller|Mu\u0308ller|Mueller|Muller|MÜLLER AG|MUELLER", "Größe|Groesse|GROSSE", "Bau Elektro|BauElektro|Bau-Elektro",
		"Société Générale|Societe Generale SA", "Søren|Soeren|Sören|Soren", "Århus|Aarhus", "Århus|Arhus", "Łódź|Lodz", "Işık|ISIK|İşik",
		"Smith & Sons|Smith and Sons|Smith+Sons|Smith &amp; Sons|Smith &Sons Ltd", "Supplier 7|Supplier 7 GmbH|Supplier-07|Supplier7", "Ромашка ООО|«Ромашка»",
		"100% Bio|100 Bio", "AG|A.G.",
	} {
		names := strings.Split(group, "|")
		for _, a := range names {
			for _, b := range names {
				if !isShared([][]string{{a, "INV-1"}}, [][]string{{b, "INV-1"}}) {
					t.Errorf("%q and %q share no fingerprint, want one", a, b)
				}
			}
		}
	}
}

func TestNames(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"Nord A%2FS/INV-3", "Nord/INV-3"}: true, {"Nord A/S/INV-3", "Nord AS/INV-3"}: true, {"INV-3/Nord A/S", "INV-3/Nord"}: true,
		{"Acme/2026/1", "Acme/2026-1"}: true, {"2026/Acme AG/1", "2026/Acme/1"}: true, {"100%25 Bio/1", "100 Bio/1"}: true,
		{"Acme AG/INV-1", "Acme/INV 1"}: true,

		{"Acme/2026-01", "Acme/2026-02"}: false, {"Acme/1-11", "Acme/11-1"}: false, {"Acme/1.1", "Acme/11"}: false, {"Acme/Jun", "Acme/Jul"}: false,
		{"Acme/1", "Apex/1"}: false, {"Acme 1/11", "Acme 11/1"}: false, {"AB/C1", "A/BC1"}: false, {"Müller/1", "Möller/1"}: false,
		{"Acme Nord/1", "Acme/1"}: false, {"AG/1", "SA/1"}: false, {"Acme/1-AB", "Acme/1-AG"}: false, {"Acme/1-A", "Acme/1-AA"}: false,
		{"renew/acme.se", "renew/acme.co"}: false, {"山田/1", "田中/1"}: false, {"काम/1", "कम/1"}: false, {"★/1", "☂/1"}: false,
		{"Müller", "Muller"}: false, {"Acme/10", "Acme/1"}: false, {"Acme/0", "Acme/"}: false,
	} {
		if got := isShared(SplitName(pair[0], 2), SplitName(pair[1], 2)); got != want {
			t.Errorf("%q: shared = %v, want %v", pair, got, want)
		}
	}
}

func TestBusinessKeys(t *testing.T) {
	for _, c := range []struct {
		template, a, b string
		want           bool
	}{
		{"${a}/${b}", "nord a%2fs/inv-3", "nord/inv-3", true},
		{"Pay:${a}:${b}!", "pay:acme gmbh:1!", "pay:acme:1!", true},
		{"${a} ${b}", "acme%20gmbh 1", "acme 1", true},
		{"${a}-${b}", "rolls%2droyce-inv-1", "rolls royce plc-inv-1", true},
		{"invoice/${a}", "invoice/acme gmbh/1", "invoice/acme/1", true},
		{"${a}:${b}", "nord a%2fs/1", "nord:1", true},
		{"${a}/${b}", "a%2fb/c", "a/b/c", false},
		{"${a}", "müller", "muller", false},
	} {
		template := ParseTemplate(c.template)
		if got := isShared(template.Split(c.a), template.Split(c.b)); got != c.want {
			t.Errorf("%s: %q and %q: shared = %v, want %v", c.template, c.a, c.b, got, c.want)
		}
	}
}

func TestKeyIsAmbiguousIfValueHasSeparator(t *testing.T) {
	for key, want := range map[string]bool{"inv/ost/3": false, "inv/ost a/s/3": true, "inv/ost a%2fs/3": true} {
		if got := ParseTemplate("inv/${payload.a}/${payload.b}").IsAmbiguous(key); got != want {
			t.Errorf("IsAmbiguous(%q) = %v, want %v", key, got, want)
		}
		if ParseTemplate("inv/${payload.a}").IsAmbiguous(key) {
			t.Errorf("IsAmbiguous(%q) = true for a single value, want false", key)
		}
	}
}
