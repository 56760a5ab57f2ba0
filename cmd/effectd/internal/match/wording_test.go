package match

import "testing"

func TestUnpaidInOtherWords(t *testing.T) {
	for _, cells := range []string{
		"Bank response=Payment declined by bank", "Response from bank=Declined - 05", "Bank=Payment declined by bank", "Merchant advice=Do not honor",
		"Paid=0", "Success=0", "Approved=No", "isPaid=false", "Payment successful?=N", "PaymentFailed=1", "Captured=0",
		"Status Description=Not approved", "Status;Status Description=Paid;Not approved", "Status Text=Awaiting approval", "Info=Error 51",
		"PayoutState=Aborted", "PayoutState=Limbo", "Stage=Draft", "Info=PaymentFailed", "Info=NotPaid", "Info=Payment could not be processed", "Info=Unsettled",
		"Card Status=Declined", "Status;Card Status=Completed;Declined", "Bank account status=Payment declined", "Invoice Status=Declined",
		"Info=Charge failed", "Info=Authorization declined", "Info=Direct debit returned", "Description=Standing instruction rejected",
		"Info=Returned direct debit", "Info=Declined at terminal", "Info=Wire rejected invalid IBAN", "Memo=Payment for order 12 declined",
		"Memo=Payment to Acme Ltd failed", "Info=Payment expired", "Memo=Standing order returned",
	} {
		if got := classOfRow("paid", cells, Options{}, Layout{}); got != "differs" {
			t.Errorf("%s: class of a paid effect = %s, want differs", cells, got)
		}
		if got := classOfRow("unknown", cells, Options{}, Layout{}); got != "differs" && got != "ambiguous" {
			t.Errorf("%s: class of an unknown effect = %s, want differs or ambiguous", cells, got)
		}
	}
}

func TestOrdinaryWordsAndNumbers(t *testing.T) {
	for cells, unknown := range map[string]string{
		"Payee=Failed Ventures Ltd": "resolvable", "Company name=Patent Pending": "resolvable", "Merchant=Failed, Inc.": "resolvable",
		"Paid=1": "resolvable", "Approved=Yes": "resolvable", "Tax paid=0": "resolvable", "Available=0": "resolvable", "Info=No error": "resolvable",
		"Card Status=Active": "resolvable", "Type=Card not present": "resolvable", "Category=Not available": "resolvable",
		"Status;Status Description=Paid;Sent to the bank": "resolvable", "PayoutState=Completed": "resolvable", "Bank response=Accepted": "resolvable",
		"Account=20190304": "resolvable", "Account number=43528": "resolvable", "Zip=43528": "resolvable", "Invoice=2019-03": "resolvable",
		"Date;Batch;Period=2026-03-17;43528;2019-03": "resolvable", "Period=2026-02": "resolvable", "Year;Month;Day=2026;3;17": "resolvable",
		"Account Date=20260317": "resolvable", "X=46098": "resolvable",
		"Memo=Refund for cancelled order": "ambiguous", "Info=Refund for cancelled order": "ambiguous", "Memo=Refund for goods returned": "ambiguous",
		"Memo=Refund - order 12 cancelled": "ambiguous", "Description=Card payment Failed Ventures Ltd": "ambiguous",
		"Category=Payment processing": "ambiguous", "Status;Sync status=Paid;Failed": "ambiguous", "Receipt status=Pending": "ambiguous",
	} {
		for fate, want := range map[string]string{"paid": "agrees", "unknown": unknown} {
			if got := classOfRow(fate, cells, Options{}, Layout{}); got != want {
				t.Errorf("%s: class of a %s effect = %s, want %s", cells, fate, got, want)
			}
		}
	}
}

func TestOldDateInOtherForms(t *testing.T) {
	for _, cells := range []string{
		"Account Date=20190304", "Order Date=04032019", "Posting=43528", "X=43528", "X=43528.5", "X=46060", "Date;Posting=2026-03-17;43528",
		"Period=2019-03", "Period=201903", "Period=Q1 2019", "X=03/2019", "Month=Mar-19", "Year=2019", "Statement Date=4 févr. 2019",
		"Year;Month;Day=2019;3;4", "Year;Month;Day=2026;2;17", "Tag;Monat;Jahr=4;3;19", "Year;Month=2026;Jan",
		"Accounting period=2019-03", "Export Date;Period=2026-03-17;2019-03", "Details=Booked on 4 Mar 2019",
	} {
		if got := classOfRow("unknown", cells, Options{}, Layout{}); got != "differs" && got != "ambiguous" {
			t.Errorf("%s: class = %s, want differs or ambiguous", cells, got)
		}
	}
}
