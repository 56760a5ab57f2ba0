package match

import (
	"regexp"
	"strings"
)

// A wordSet holds normalized column names or values.
type wordSet map[string]bool

func newWordSet(commaSeparated string) wordSet {
	set := wordSet{}
	for word := range strings.SplitSeq(commaSeparated, ",") {
		set[normalize(word)] = true
	}
	return set
}

// The names of the columns that qualify a row, in order of preference.
var (
	statusColumns   = []string{"status", "transaction status", "payment status", "payout status"}
	currencyColumns = []string{"currency", "currency code", "währung", "waehrung", "ccy", "source currency"}
	kindColumns     = []string{"type", "transaction type", "reporting category", "typ", "buchungstext", "umsatzart"}
	// signColumns are the directions that --sign refers to: a credit is positive.
	signColumns      = []string{"balance impact", "debit/credit", "credit/debit", "dr/cr", "d/c", "soll/haben", "s/h", "type"}
	directionColumns = []string{"direction", "in/out", "cr/dr", "c/d", "credit debit indicator", "cdtdbtind", "debit or credit",
		"transaction debit or credit", "richtung", "soll/haben kennzeichen", "af bij", "af/bij", "richting", "sens", "débit/crédit", "segno",
		"dare/avere", "sentido", "cargo/abono", "kierunek", "směr", "riktning", "bevétel/kiadás", "收/支"}
	// looseDirectionColumns often hold something else. Some banks leave the column of S and H unnamed.
	looseDirectionColumns = []string{"type", "transaction type", "typ", "tipo", "umsatztyp", ""}
	// In mixedKindColumns, Debit is one kind of payment among others, such as Transfer.
	mixedKindColumns    = newWordSet("transaction type, typ, tipo")
	cancellationColumns = newWordSet("storno, cancellation, reversal, reversed, return reason, reden retour")
	otherStatusColumns  = newWordSet("booking status, booking_status, buchungsstatus, statut, état, stato, stav, situação, tila, állapot, durum, статус, 状态, 交易状态")
)

const (
	voidWords     = "failed, denied, declined, rejected, canceled, cancelled, voided, abgelehnt, fehlgeschlagen"
	incomingWords = `incoming, inbound, inflow, money in, crdt, eingang, zahlungseingang, gutschrift, bij, bijschrijving, entrant, entrata,
		accredito, uznanie, wpływ, przychodzący, příchozí, insättning, bevétel, 入金, 收入`
)

// The values of these columns.
var (
	paidStatuses = newWordSet(`paid, succeeded, success, successful, completed, complete, booked, posted, settled, cleared, executed, processed,
		available, ok, book, gebucht, abgeschlossen, ausgeführt, geboekt, voltooid, uitgevoerd, verwerkt, exécuté, exécutée, effectué, terminé,
		comptabilisé, comptabilisée, eseguito, eseguita, contabilizzato, completato, completata, completado, contabilizado, concluído, efetivado,
		zaksięgowana, zrealizowana, zrealizowany, zaúčtováno, provedeno, bokförd, bokført, udført, toteutunut, 交易成功`)
	denials      = newWordSet(", -, 0, 0.00, n, no, false, none, n/a, ne, nee, nein, non")
	voidStatuses = newWordSet(voidWords)
	unpaidMarks  = newWordSet(voidWords + `, pending, pdng, scheduled, unpaid, returned, reversed, reverted, bounced, on hold, unclaimed, in progress,
		vorgemerkt, umsatz vorgemerkt, ausstehend, storniert, offen, in bearbeitung, in behandeling, in afwachting, gereserveerd, geannuleerd,
		geweigerd, gestorneerd, en attente, en cours, à venir, annulé, annulée, rejeté, refusé, in attesa, in sospeso, non contabilizzato,
		da contabilizzare, annullato, stornato, pendiente, en proceso, rechazado, devuelto, anulado, pendente, agendado, estornado,
		oczekująca, oczekujący, oczekuje, blokada, odrzucona, čeká, čekající, blokace, reserverat, väntande, reservert, venter, afventer, odottaa`)
	// incomingMarks count in any column, unlike IN, which is also a country, and credit, a kind of card.
	incomingMarks = newWordSet(incomingWords)
	inflows       = newWordSet(incomingWords + ", in, credit, cr, c, haben, h, crédit, crédito, avere, abono, entrada, ingreso")
	outflows      = newWordSet(`out, outgoing, outbound, outflow, money out, debit, dbit, dr, d, soll, s, ausgang, af, uit, débit, débito, sortant,
		dare, uscita, cargo, salida, saída, obciążenie, wychodzący, odchozí, ut, kiadás, 出金, 支出`)
)

// returnStems are the beginnings of the words with which statements describe a return.
var returnStems = []string{"return", "refund", "revers", "reject", "chargeback", "dispute", "failure",
	"retour", "storn", "rücküberw", "rueckueberw", "rücklast", "ruecklast", "rückbuch", "rueckbuch", "rückgabe", "rueckgabe", "rückzahl",
	"terugboek", "rejet", "devoluci", "devoluç", "estorno"}

var (
	balanceLabel = regexp.MustCompile(`(?i)^#?((opening|closing|beginning|starting|ending|final|available|new|alter|neuer|nouveau|utgående) )?` +
		`(balance|(end|anfangs|schluss|eind|begin)?saldo|kontostand|solde)` +
		`( (final|finale|inicial|iniziale|końcowe|as of|as at|on|at|am|per|au|al|carried forward|brought forward))?[^\pL]*([a-z]{3}[^\pL]*)?$`)
	amountName = regexp.MustCompile(`(?i)amount|balance|(\b|_)(fees?|net|gross|tax|total)(\b|_)|betrag|gebühr|saldo|bedrag|montant|solde|frais|import[eo]|kwota|belopp`)
	feeName    = regexp.MustCompile(`(?i)(\b|_)(fees?|tax)(\b|_)|gebühr|frais`)
	labelName  = regexp.MustCompile(`(?i)statu|state\b|typ|direction|indicator|sign\b|kennzeichen`)
	// detailName matches the columns that describe the other party or the purpose.
	detailName = regexp.MustCompile(`(?i)payee|payer|party|partner|supplier|vendor|merchant|customer|recipient|receiver|b[eé]n[eé]fici|name|mail|` +
		`iban|\bbic\b|swift|bank|account|country|purpose|descri|r[eé]f[eé]ren|memo|note|[ck]at[eé]gor|` +
		`empf(ä|ae)nger|beg(ü|ue)nstigt|auftraggeber|lieferant|konto|blz|zweck|naam|rekening|omschrijving|mededeling|` +
		`\bnom(e|bre)?\b|libell|concepto|causale|kontrahent|odbiorca|tytuł|název|mottagare|saaja`)
	dateName = regexp.MustCompile(`(?i)dat[eau]|time|created|fecha|zeit|heure|hora`)
)
