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
	mixedKindColumns = newWordSet("transaction type, typ, tipo")
)

const (
	// voidWords mean that no money has moved.
	voidWords = `failed, denied, declined, rejected, refused, canceled, cancelled, void, voided, unsuccessful, rjct, aborted, do not honor,
		do not honour, abgelehnt, fehlgeschlagen, zurückgewiesen, abgewiesen,
		geweigerd, geannuleerd, mislukt, afgewezen, afgekeurd, annulé, annulée, rejeté, rejetée, refusé, refusée,
		échoué, échouée, annullato, annullata, rifiutato, rifiutata, respinto, respinta, fallito, fallita, rechazado, rechazada, anulado, anulada,
		cancelado, cancelada, denegado, denegada, fallido, fallida, recusado, recusada, rejeitado, rejeitada, negado, negada, falhou,
		odrzucona, odrzucony, odrzucone, odrzucono, anulowana, anulowany, anulowano, zamítnuto, zamítnuta, odmítnuto, zrušeno, zrušena,
		zamietnutá, avvisad, nekad, avbruten, makulerad, misslyckad, afvist, annulleret, avvist, avslått, kansellert, hylätty, peruttu, peruutettu,
		epäonnistui, elutasítva, elutasított, sikertelen, respins, respinsă, anulat, anulată, reddedildi, başarısız, iptal, İptal, ditolak, gagal,
		dibatalkan, отклонено, отклонена, отклонен, отклонён, отменено, отменена, отменен, отменён, відхилено, скасовано, απορρίφθηκε, ακυρώθηκε,
		失败, 交易失败, 支付失败, 已取消, 已拒绝, 失敗, 拒否, キャンセル, 실패, 취소, 거절`
	// heldWords mean that the money has not moved yet, or has come back.
	heldWords = `pending, pdng, unpaid, returned, reversed, reverted, bounced, recalled, unclaimed, on hold, charged back, abandoned, timed out, awaiting,
		insufficient funds, vorgemerkt, storniert, zurückgebucht, nicht ausgeführt, nicht gebucht,
		gestorneerd, teruggeboekt, en attente, retourné, renvoyé, impayé, non exécuté, in attesa, in sospeso, non contabilizzato, non eseguito,
		stornato, stornata, pendiente, devuelto, devuelta, revertido, revertida, pendente, estornado, estornada, devolvido, devolvida,
		oczekująca, oczekujący, cofnięto, zwrócony, zwrócona, čekající, neprovedeno, stornováno, väntande, returnerad, beklemede, bekliyor,
		в обработке, 交易关闭, 处理中, 已撤销, 已退回, 処理中, 保留中, 取消`
	// openWords mean the same as a whole cell, but something else within a text.
	openWords = `scheduled, in progress, processing, queued, held, blocked, expired, stopped, error, failure, fail, decline, reject, canc,
		umsatz vorgemerkt, ausstehend, offen, in bearbeitung, in behandeling, in afwachting, gereserveerd, en cours, à venir, échec,
		da contabilizzare, en proceso, agendado, oczekuje, blokada, čeká, blokace, reserverat, reservert, venter, afventer, odottaa, varaus,
		függőben, отказ, ошибка`
	incomingWords = `incoming, inbound, inflow, money in, crdt, eingang, zahlungseingang, gutschrift, bij, bijschrijving, entrant, entrata,
		accredito, uznanie, wpływ, przychodzący, příchozí, insättning, bevétel, 入金, 收入`
)

// The values of these columns.
var (
	paidStatuses = newWordSet(`paid, succeeded, success, successful, completed, complete, booked, posted, settled, cleared, executed, processed,
		available, ok, book, gebucht, abgeschlossen, ausgeführt, geboekt, voltooid, uitgevoerd, verwerkt, exécuté, exécutée, effectué, terminé,
		comptabilisé, comptabilisée, eseguito, eseguita, contabilizzato, completato, completata, completado, contabilizado, concluído, efetivado,
		zaksięgowana, zrealizowana, zrealizowany, zaúčtováno, provedeno, bokförd, bokført, udført, toteutunut, 交易成功, 支付成功,
		completada, concluída, effectuée, terminée, zakończono, genomförd, gennemført, utført, teljesítve, tamamlandı, başarılı, выполнено,
		исполнено, проведено, 成功, 完了, 완료`)
	denials      = newWordSet("n, no, false, none, null, n/a, ne, nee, nein, non")
	refusals     = newWordSet("n, no, false, ne, nee, nein, non")
	voidStatuses = newWordSet(voidWords)
	unpaidWords  = newWordSet(voidWords + "," + heldWords)
	unpaidMarks  = newWordSet(voidWords + "," + heldWords + "," + openWords)
	// progressWords prove no payment, but their negation excludes one.
	progressWords = newWordSet("approved, accepted, authorized, authorised, captured, sent, charged, debited, transferred")
	// These surround a status in a text, as in "card payment was declined by the bank".
	auxiliaries  = newWordSet("the, is, was, has, be, been, yet")
	paymentWords = newWordSet(`payment, payout, transaction, transfer, card, sepa, ach, wire, status, charge, authorization, authorisation,
		direct, debit, standing, cheque, zahlung, überweisung, lastschrift,
		umsatz, betaling, paiement, virement, pago, transferencia, pagamento, bonifico, przelew, płatność, transakcja, platba, операция, платеж`)
	causeWords = newWordSet("by, at, on, to, for, with, as, due, because, insufficient, von, wegen, mangels, door, par, pour, por, per, przez")
	// goods can be cancelled or returned, and be paid for all the same.
	goods      = newWordSet("order, orders, goods, item, items, receipt, deposit, subscription, reservation, event, trip, flight")
	legalForms = newWordSet("ltd, limited, llc, llp, inc, corp, co, plc, gmbh, ag, bv, sa, sarl, srl")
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
	// partyName and purposeName match the columns that describe the other party and the purpose.
	partyName = regexp.MustCompile(`(?i)payee|payer|party|partner|supplier|vendor|merchant|customer|recipient|receiver|b[eé]n[eé]fici|name|mail|` +
		`iban|\bbic\b|swift|bank|account|country|empf(ä|ae)nger|beg(ü|ue)nstigt|auftraggeber|lieferant|konto|blz|naam|rekening|` +
		`\bnom(e|bre)?\b|kontrahent|odbiorca|název|mottagare|saaja`)
	purposeName = regexp.MustCompile(`(?i)purpose|descri|r[eé]f[eé]ren|memo|note|[ck]at[eé]gor|zweck|omschrijving|mededeling|libell|concepto|causale|tytuł`)

	statusName = regexp.MustCompile(`(?i)st[aá]tus|(^|[ _#]|transaction|payment|payout|transfer)(state|stage|statut|état|etat|stato|estado|stav|stare|situação|tila|` +
		`állapot|durumu?|result|outcome|ergebnis|résultat|resultado|esito)($|[ _])|статус|состояние|κατάσταση|状态|狀態|状態|ステータス|상태`)
	// otherTopic matches the status of something other than the payment, and holderTopic one that may be the payment's too.
	otherTopic = regexp.MustCompile(`(?i)dispute|address|billing|shipping|delivery|cvc|cvv|avs|3d|kyc|verif|receipt|beleg|tax|refund|invoice|` +
		`reconcil|review|export|sync|subscription|mandat`)
	holderTopic = regexp.MustCompile(`(?i)card|customer|account|merchant|recipient|payee|payer|vendor`)
	// statusDetail matches a column that accompanies a status.
	statusDetail = regexp.MustCompile(`(?i)dat[eu]|time|reason|grund|descri|message|detail|text`)
	regionName   = regexp.MustCompile(`(?i)state|stato|estado|[eé]tat`)
	addressName  = regexp.MustCompile(`(?i)city|zip|postal|address|ciudad|cidade|città|ville`)
	failureName  = regexp.MustCompile(`^((is )?(fail(ed|ure)|declined?|reject(ed|ion)?|refusal|cancel(l?ed|l?ation)|revers(al|ed)|returned|` +
		`void(ed)?|pending|storno|storniert)( ?(reason|code|message|at|on|date|flag|indicator))?|(return|error) (reason|code)|reden retour|` +
		`reason for (non-execution|rejection|return)|důvod neprovedení|(ablehnungs|rückgabe|storno)grund|motif (de|du) rejet|motivo de rechazo)$`)

	dateName = regexp.MustCompile(`(?i)dat[eau]|time|created|fecha|zeit|heure|hora`)
)
