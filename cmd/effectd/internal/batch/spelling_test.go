package batch

import (
	"testing"
)

func TestOnlyDamagedNamesCountAsConverted(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"Ромашка", "Василёк"}: false, {"«Ромашка»", "Василёк"}: false, {"山田", "田中"}: false, {"Müller", "Möller"}: false,
		{"Άλφα", "Βήτα"}: false, {"شمس", "قمر"}: false,
		{"Ромашка", "???????"}: true, {"Ромашка", "Ðîìàøêà"}: true, {"Ромашка", "Р\u00a0РѕРјР°С€РєР°"}: true,
		{"Müller", "MŸller"}: true, {"Müller", "M√ºller"}: true, {"Müller", "M\uFFFDller"}: true, {"Dvořák", "Dvoøák"}: true,
	} {
		a, b := tracesOf(pair[0] + "/2027-01")[0], tracesOf(pair[1] + "/2027-01")[0]
		if got := a.key == b.key && a.form != b.form; got != want {
			t.Errorf("%q: converted = %v, want %v", pair, got, want)
		}
	}
}
