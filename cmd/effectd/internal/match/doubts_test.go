package match

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestDoubtfulRowThatAgreesIsNamed(t *testing.T) {
	for column, want := range map[string]string{
		"Info=gebucht|Declined|Umsatz vorgemerkt": "{Info Declined [3]}{Info Umsatz vorgemerkt [4]}",

		"Info=Pending|Pending": "{Info Pending [2 3]}", "Storno=|ja": "{Storno ja [3]}", "Direction=IN": "{Direction IN [2]}",
		"Irány=T|J|T": "{Irány J [3]}", "Irány=J|T|T|T|J": "{Irány J [2 6]}", "Type=Transfer|Transfer|Reversal": "{Type Reversal [4]}",
		"Irány=T|T|T": "", "Payee=Acme|Acme|Beta": "", "Kuka=a|b|c": "", "Kuka=a|a|b|c|d": "", "Fee=||0.10": "",
		"Status=Paid|Paid|Booked": "", "Type=Transfer|Transfer|Instant": "",
	} {
		name, cells, _ := strings.Cut(column, "=")
		var effects []wire.Effect
		file, got := "Text,Amount,"+name+"\n", ""
		for i, cell := range strings.Split(cells, "|") {
			effects = append(effects, newEffect("paid", fmt.Sprint("INV-", i), 1250))
			file += fmt.Sprintf("INV-%d,-12.50,%s\n", i, cell)
		}
		r, err := compare(effects, file, Options{}, Layout{})
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range r.Doubts() {
			got += fmt.Sprint(*d)
		}
		if got != want {
			t.Errorf("%s: doubts = %q, want %q", column, got, want)
		}
	}
}
