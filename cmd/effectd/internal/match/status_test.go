package match

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/events/wire"
)

// classOfRow returns the class of an effect whose row has the given further cells, as in A;B=1;2.
func classOfRow(fate, cells string, o Options, l Layout) string {
	names, values, _ := strings.Cut(cells, "=")
	l.Now = sent.Time()
	got := describeLast([]wire.Effect{newEffect(fate, "INV-1", 1250)}, "Text;Amount;"+names+"\nINV-1 ek_0a;-12.50;"+values+"\n", o, l)
	class, _, _ := strings.Cut(got, ":")
	return class
}

func TestRowThatIsMarkedUnpaidIsNoPayment(t *testing.T) {
	for _, cells := range []string{
		"State=DECLINED", "State=REVERTED", "State=PENDING", "State=DECLINED_BY_ISSUER", "State=LIMBO", "Result=Failed", "Outcome=blocked",
		"Info=Declined", "Info=Umsatz vorgemerkt", "Payee=Declined", "Type=Card payment declined", "Type=Reversal", "Code=RJCT", "Flag=VOID",
		"Description=Declined - insufficient funds", "Notes=Transfer (failed)", "Memo=Payment rejected by the bank", "Info=Not executed",
		"Transfer status=Awaiting funds", "TransactionState=Foo", "Booking Status=accepted", "Status;Settlement status=Completed;Returned",
		"Statut=Refusé", "Estado=Rechazada", "Stato=Rifiutato", "Status transakcji=Odrzucony", "Stav=Zamítnuto", "Durum=Reddedildi",
		"Статус операции=Отклонена", "交易状态=交易关闭", "ステータス=失敗", "Tila=Hylätty", "Állapot=Elutasítva", "Situação=Recusado",
		"X=Rechazada", "X=Cancelado", "X=Zamítnuto", "X=Отклонено", "X=失败", "X=Avvisad", "X=Mislukt", "X=Cancelled", "X=Expired", "X=Processing",
		"Failure Reason=AC04", "decline_code=51", "Cancelled at=2026-03-17", "pending=true", "Důvod neprovedení=AM04", "Paid=false", "Booked=N",
	} {
		if got := classOfRow("paid", cells, Options{}, Layout{}); got != "differs" {
			t.Errorf("%s: class of a paid effect = %s, want differs", cells, got)
		}
		if got := classOfRow("unknown", cells, Options{}, Layout{}); got != "differs" && got != "ambiguous" {
			t.Errorf("%s: class of an unknown effect = %s, want differs or ambiguous", cells, got)
		}
	}
}

func TestHarmlessCellsLeaveAPayment(t *testing.T) {
	for _, cells := range []string{
		"State=COMPLETED", "State=TX", "City;State=Austin;Texas", "Statut=Exécuté", "Estado=Completada", "交易状态=交易成功", "Info=Umsatz gebucht",
		"Payee=Pending Solutions Ltd", "Name=Void & Sons", "Type=Scheduled transfer", "Failure Reason=", "pending=false", "Paid=true",
		"Status;Address Status=Completed;Non-Confirmed", "Card CVC Status=unchecked", "Statement=12", "Real estate=Main St", "Return address=Oslo",
	} {
		for fate, want := range map[string]string{"paid": "agrees", "unknown": "resolvable"} {
			if got := classOfRow(fate, cells, Options{}, Layout{}); got != want {
				t.Errorf("%s: class of a %s effect = %s, want %s", cells, fate, got, want)
			}
		}
	}
}

func TestStatusBesideTheKey(t *testing.T) {
	for _, c := range []struct{ fate, key, text, want string }{
		{"paid", "INV-1", "INV-1 DECLINED", "differs"}, {"paid", "INV-1", "Payment failed: INV-1", "differs"},
		{"paid", "ACME", "ACME declined", "differs"}, {"paid", "INV-1", "INV-1 for the cancelled order", "agrees"},
		{"unknown", "INV-1", "INV-1 to Acme was declined today", "ambiguous"}, {"unknown", "INV-1", "Pending INV-1", "ambiguous"},
		{"unknown", "pending/INV-1", "pending/INV-1", "resolvable"}, {"paid", "void", "void", "agrees"},
	} {
		got := describeLast([]wire.Effect{newEffect(c.fate, c.key, 1250)}, "Text;Amount\n"+c.text+";-12.50\n", Options{}, Layout{})
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: finding = %q, want %s", c, got, c.want)
		}
	}
}

func TestFlagsDecideAStatus(t *testing.T) {
	for _, c := range []struct {
		fate, cells, want string
		l                 Layout
	}{
		{"paid", "Durum=Tamam", "agrees", Layout{PaidStatuses: []string{"tamam"}}},
		{"unknown", "Durum=Tamam", "resolvable", Layout{Where: []string{"Durum=Tamam"}}},
		{"paid", "Status=Cancelled", "agrees", Layout{PaidStatuses: []string{"Cancelled"}}},
		{"paid", "Payee=Pending", "agrees", Layout{PaidStatuses: []string{"Pending"}}},
		{"paid", "Cleared=0", "agrees", Layout{PaidStatuses: []string{"0"}}},
		{"paid", "Memo=Concert cancelled", "agrees", Layout{PaidStatuses: []string{"Concert cancelled"}}},
		{"paid", "Status=Declined by issuer", "differs", Layout{Where: []string{"Status=Declined by issuer"}}},
		{"declined", "State=DECLINED", "agrees", Layout{}},
		{"declined", "Info=Declined", "differs", Layout{}},
		{"paid", "Status;Receipt status=Paid;Pending", "agrees", Layout{}},
	} {
		if got := classOfRow(c.fate, c.cells, Options{}, c.l); got != c.want {
			t.Errorf("%+v: class = %s, want %s", c, got, c.want)
		}
	}
}

func TestWhereHidesNoReturnOfAChargedEffect(t *testing.T) {
	for _, c := range []struct{ fate, second, want string }{
		{"paid", "12.50,Reversed", "ambiguous"}, {"paid", "12.50,Returned", "ambiguous"},
		{"paid", "-12.50,Rejected", "agrees"}, {"paid", "-12.50,Pending", "agrees"},
	} {
		got := describeLast([]wire.Effect{newEffect(c.fate, "INV-1", 1250)}, "Text,Amount,Status\nINV-1,-12.50,Paid\nINV-1,"+c.second+"\n",
			Options{Sign: -1}, Layout{Where: []string{"Status=Paid"}})
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: finding = %q, want %s", c, got, c.want)
		}
	}
}
