//go:build system || soak

package servicetest

import (
	"encoding/csv"
	"encoding/json/v2"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// This file has the world outside the ledger: the suppliers, their bills, and the bank's record.

// A supplier has one name in the books, and others in careless exports.
type supplier struct {
	name        string
	respellings []respelling
}

type respelling struct{ kind, name string }

var suppliers = []supplier{
	{"O'Brien", []respelling{{"apostrophe", "O’Brien"}, {"punctuation", "OBrien"}, {"legal form", "O’Brien Ltd."}}},
	{"Acme GmbH", []respelling{{"legal form", "Acme"}, {"punctuation", "Acme G.m.b.H."}}},
	{"Müller & Söhne", []respelling{{"accent", "Mueller & Soehne"}, {"accent", "Muller & Sohne"}, {"legal form", "Müller & Söhne KG"}}},
	{"Nord A/S", []respelling{{"legal form", "Nord"}, {"punctuation", "Nord AS"}}},
	{"100% Café", []respelling{{"accent", "100% Cafe"}, {"punctuation", "100 % Café"}, {"legal form", "100% Café S.A."}}},
	{"Smith, Jones Inc.", []respelling{{"punctuation", "Smith Jones, Inc"}, {"legal form", "Smith, Jones"}}},
	{"Bäckerei 50/50", []respelling{{"accent", "Baeckerei 50/50"}, {"punctuation", "Bäckerei 50-50"}}},
	{name: "Weber"},
	{name: "Weber GmbH"},
	{name: "Lager 1"},
	{name: "Lager 2"},
	{name: "Möller & Söhne"},
	{name: "Hausverwaltung Süd"},
}

// The suppliers after the ordinary ones have only the bills that a month plans for them.
const (
	ordinarySuppliers = iota + 7
	weberCompany
	firstWarehouse
	secondWarehouse
	moeller
	landlord

	mueller     = 2
	weberTrader = ordinarySuppliers
)

// The kinds of a supplier's accounts. The bank declines a transfer to a closed one, but accepts an outdated one.
const (
	usualAccount = iota + 10
	newAccount
	closedAccount
)

func formatIBAN(supplier, kind int) string { return fmt.Sprintf("DE%d%018d", kind, supplier) }

// A transfer is a row of a file, and the payload of a payment.
type transfer struct {
	Invoice    string `json:"invoice"`
	SupplierNo string `json:"supplier_no"`
	Supplier   string `json:"supplier"`
	IBAN       string `json:"iban"`
	Amount     int64  `json:"amount"`
}

// A bill is an invoice on paper. Its transfer has the values that are right, as far as the clerk knows by now.
type bill struct {
	transfer
	supplier    int
	isCancelled bool
	story       string

	// The clerk's notes.
	step           string
	isListedAsSent bool
}

func (b *bill) String() string { return fmt.Sprintf("%s of %s (%s)", b.Invoice, b.Supplier, b.story) }

// owns does not depend on how the supplier is spelled, because an account identifies its holder.
func (b *bill) owns(t transfer) bool { return t.Invoice == b.Invoice && t.IBAN[4:] == b.IBAN[4:] }

// A transferBank keeps the true record of the transfers. It does not deduplicate.
type transferBank struct {
	url  string
	seen *tally

	mu     sync.Mutex
	random *rand.Rand
	quota  int // the transfers that it makes before it throttles, or -1
	booked []transfer
	// fees has what the bank has kept of each returned transfer, by its index.
	fees map[int]int64
	// areAccountsOpen makes the closed accounts work again.
	areAccountsOpen bool
}

func startTransferBank(t *testing.T, seed uint64, seen *tally) *transferBank {
	b := &transferBank{seen: seen, random: rand.New(rand.NewPCG(seed, 0)), quota: -1, fees: map[int]int64{}}
	server := httptest.NewServer(b)
	t.Cleanup(server.Close)
	b.url = server.URL
	return b
}

func (b *transferBank) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var t transfer
	if json.UnmarshalRead(r.Body, &t) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case strings.HasPrefix(t.IBAN, fmt.Sprint("DE", closedAccount)) && !b.areAccountsOpen:
		b.seen.add("bank: declined")
		w.WriteHeader(http.StatusUnprocessableEntity)
		fmt.Fprint(w, `{"code":"invalid_account"}`)
	case b.quota == 0:
		b.seen.add("bank: throttled")
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(w, `{"code":"rate_limit"}`)
	default:
		b.booked, b.quota = append(b.booked, t), max(-1, b.quota-1)
		if b.random.IntN(100) < 2 || len(b.booked) == 3 {
			b.seen.add("bank: lost response")
			panic(http.ErrAbortHandler)
		}
		fmt.Fprintf(w, `{"status":"booked","id":"T%d"}`, len(b.booked))
	}
}

func (b *transferBank) throttleAfter(transfers int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.quota = transfers
}

func (b *transferBank) stopThrottling() { b.throttleAfter(-1) }

func (b *transferBank) reopenAccounts() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.areAccountsOpen = true
}

func (b *transferBank) statement() []transfer {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.booked)
}

// returnPayment returns the only payment of a bill, less a fee.
func (b *transferBank) returnPayment(x *bill, fee int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fees[slices.IndexFunc(b.booked, x.owns)] = fee
}

// paymentsOf omits the payments that were returned.
func (b *transferBank) paymentsOf(x *bill) (all []transfer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, t := range b.booked {
		if _, isReturned := b.fees[i]; x.owns(t) && !isReturned {
			all = append(all, t)
		}
	}
	return all
}

func (b *transferBank) hasPaid(x *bill) bool { return len(b.paymentsOf(x)) > 0 }

func (b *transferBank) formatStatement() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	rows, today := [][]string{{"Date", "Payee", "Number", "Reference", "Amount"}}, time.Now().UTC().Format(time.DateOnly)
	for i, t := range b.booked {
		rows = append(rows, []string{today, t.Supplier, t.SupplierNo, "Transfer " + t.Invoice, "-" + formatEuros(t.Amount)})
		if fee, isReturned := b.fees[i]; isReturned {
			rows = append(rows, []string{today, t.Supplier, t.SupplierNo, "Return of " + t.Invoice, formatEuros(t.Amount - fee)})
		}
	}
	return formatCSV(rows)
}

func formatEuros(cents int64) string { return fmt.Sprintf("%d.%02d", cents/100, cents%100) }

func formatCSV(rows [][]string) string {
	var text strings.Builder
	_ = csv.NewWriter(&text).WriteAll(rows) // a strings.Builder cannot fail
	return text.String()
}
