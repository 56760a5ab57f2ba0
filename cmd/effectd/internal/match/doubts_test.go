package match

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

func TestDoubtfulRowDoesNotAgree(t *testing.T) {
	for column, want := range map[string]string{
		"Info=gebucht|Declined|Umsatz vorgemerkt": "differs 3,differs 4,",

		"Info=Pending|Pending": "differs 2,differs 3,", "Storno=|ja": "differs 3,", "Direction=IN": "ambiguous 2,",
		"Irány=T|J|T": "ambiguous 3,", "Irány=J|T|T|T|J": "ambiguous 2,ambiguous 6,", "Type=Transfer|Transfer|Reversal": "differs 4,",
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
		for _, f := range r.Findings {
			if f.Class != Agrees {
				got += fmt.Sprintf("%s %d,", f.Class, f.Rows[0].Line)
			}
		}
		if got != want {
			t.Errorf("%s: findings = %q, want %q", column, got, want)
		}
	}
}
