package match

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestOtherColumnsAreEvidence(t *testing.T) {
	for column, want := range map[string]Class{
		"Date=2026-03-17": Resolvable, "Date=2026-02-17": Differs, "Date=2026-04-17": Ambiguous, "Date=2026-03-23": Resolvable,
		"Buchungstag=17.02.26": Differs, "Fecha=17/02/2026": Differs, "Date=17 Feb 2026": Differs, "Date=Mar 17, 2026 9:00 AM": Resolvable,
		"Date=17 févr. 2026": Ambiguous, "Date=": Ambiguous, "Date=03/04/2026": Ambiguous, "Date=03/12/2026": Differs,
		"time=2026-03-17T08:30:00Z": Differs, "time=2026-03-17T08:59:00Z": Resolvable, "time=2026-03-17T00:00:00Z": Resolvable,
		"created_utc=2026-03-17 08:30:00": Differs, "Date=2026-03-17 08:30:00": Resolvable, "created=1773738000": Resolvable,
		"Invoice date=2026-02-17": Resolvable, "Account=20260217": Resolvable,
		"State=DECLINED": Differs, "Info=Umsatz vorgemerkt": Ambiguous, "State=COMPLETED": Resolvable, "State=TX": Resolvable,
	} {
		name, cell, _ := strings.Cut(column, "=")
		r, err := compare([]wire.Effect{newEffect("unknown", "INV-1", 1250)}, "Text;Amount;"+name+"\nINV-1;-12.50;"+cell, Options{}, Layout{Now: sent.Time()})
		if err != nil {
			t.Errorf("%s: error = %v, want none", column, err)
		} else if got := r.Findings[0]; got.Class != want {
			t.Errorf("%s: class = %s (%s), want %s", column, got.Class, got.Detail, want)
		}
	}
}

// A fixedLedger has the effects of the operation "express", and of the one that is matched.
type fixedLedger []wire.Effect

func (fixedLedger) Report(context.Context, wire.ReportRequest) (wire.Report, error) {
	var row wire.ReportRow
	row.Operation, row.Unit = "express", "eur_cents"
	return wire.Report{Items: []wire.ReportRow{row}}, nil
}

func (l fixedLedger) List(_ context.Context, r wire.ListRequest) (wire.List[wire.Effect], error) {
	return wire.List[wire.Effect]{Items: slices.DeleteFunc(slices.Clone(l), func(x wire.Effect) bool {
		return (x.Operation == "express") != (r.Operation == "express")
	})}, nil
}

// Fields takes the payload from the effect's result.
func (l fixedLedger) Fields(_ context.Context, id events.EffectID) (fields map[string]jsontext.Value, err error) {
	err = json.Unmarshal(l[slices.IndexFunc(l, func(x wire.Effect) bool { return x.EffectID == id })].Result, &fields)
	return fields, err
}

func TestRowOfAnotherPaymentResolvesNothing(t *testing.T) {
	express := func(fate string, cents int64) wire.Effect {
		x := newEffect(fate, "INV-1", cents)
		x.Operation = "express"
		return x
	}
	stopped := newEffect("refused", "INV-1", 1250)
	stopped.AlreadySent = true
	for name, c := range map[string]struct {
		other wire.Effect
		want  Class
	}{
		"other operation":           {express("paid", 1250), Ambiguous},
		"other operation's amount":  {express("paid", 1), Resolvable},
		"other operation, not paid": {express("none", 1250), Resolvable},
		"already sent":              {stopped, Ambiguous},
	} {
		r, err := compare([]wire.Effect{newEffect("unknown", "INV-1", 1250), c.other},
			"Date,Text,Amount\n2026-03-17,INV-1,-12.50\n", Options{}, Layout{})
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Findings[0]; got.Class != c.want {
			t.Errorf("%s: class = %s (%s), want %s", name, got.Class, got.Detail, c.want)
		}
	}
}

func TestRowThatARestoreMayHaveLostResolvesNothing(t *testing.T) {
	for age, want := range map[time.Duration]Class{time.Hour: Ambiguous, 72 * time.Hour: Resolvable, -time.Hour: Resolvable} {
		r, err := compare([]wire.Effect{newEffect("unknown", "INV-1", 1250)}, "Date,Text,Amount\n2026-03-17,INV-1,-12.50\n",
			Options{Gaps: []wire.Gap{{ConfirmedAt: sent.Add(-age)}}}, Layout{})
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Findings[0]; got.Class != want {
			t.Errorf("a restore %v before the send: class = %s (%s), want %s", age, got.Class, got.Detail, want)
		}
	}
}

func TestReplacedStep(t *testing.T) {
	const debit, credit = "INV-1 ek_0b,-12.50\n", "INV-1,12.50\n"
	for _, c := range []struct {
		first, second, rows string
		by                  By
		want                Class
	}{
		{"declined", "unknown", debit, ByStep, Ambiguous},
		{"declined", "unknown", debit, ByBusinessKey, Ambiguous},
		{"declined", "unknown", debit, ByKey, Resolvable},
		{"undone", "unknown", debit, ByStep, Ambiguous},
		{"declined", "paid", debit, ByStep, Agrees},
		{"bounced", "paid", debit, ByStep, Agrees},
		{"bounced", "paid", debit + debit, ByStep, Ambiguous},
		{"undone", "paid", debit + credit + debit, ByStep, Agrees},
		{"undone", "paid", debit, ByStep, Ambiguous},
	} {
		first, second := newEffect(c.first, "INV-1", 1250), newEffect(c.second, "INV-1", 1250)
		first.ReplacedBy, second.CausalID, second.RetryNumber, second.IdempotencyKey = second.EffectID, "INV-1#2", 2, "ek_0b"
		r, err := compare([]wire.Effect{second, first}, "Text,Amount\n"+c.rows, Options{By: c.by}, Layout{})
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Findings[0]; got.Class != c.want {
			t.Errorf("%q: class = %s (%s), want %s", c, got.Class, got.Detail, c.want)
		}
	}
}
