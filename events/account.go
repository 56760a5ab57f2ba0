package events

import (
	"errors"
	"strings"
	"unicode"
	"unicode/utf8"
)

// An Account identifies a person at an OpenID provider. Unlike an email address, it is never given
// to another person.
type Account struct {
	Issuer  string `json:"issuer"`
	Subject string `json:"subject"`
}

// Size limits in bytes. OpenID Connect limits a subject, and SMTP limits an email address.
const (
	maxIssuerBytes  = 2048
	maxSubjectBytes = 255
	maxEmailBytes   = 254
)

// IsValid reports whether the issuer and the subject are present and can be stored.
func (a Account) IsValid() bool {
	return a.Issuer != "" && len(a.Issuer) <= maxIssuerBytes && utf8.ValidString(a.Issuer) &&
		a.Subject != "" && len(a.Subject) <= maxSubjectBytes && utf8.ValidString(a.Subject)
}

// AccountPinned records the account that first signed in with a user's email address. No other
// account can sign in as that user until the user's address changes. It was added in log format 4.
type AccountPinned struct {
	Account Account `json:"account"`
	User    Actor   `json:"user"`
}

// Type implements [Data].
func (AccountPinned) Type() Type { return TypeAccountPinned }

func (AccountPinned) isData() {}

// NormalizeEmail returns an email address as the log stores it, with ASCII letters in lowercase.
// Unicode case folding would turn other addresses into a user's, such as one with a Kelvin sign.
func NormalizeEmail(address string) string {
	b := []byte(address)
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			b[i] = c - 'A' + 'a'
		}
	}
	return string(b)
}

// CheckEmails returns an error if a user's email address is malformed, is not normalized, or also
// belongs to another user.
func CheckEmails(users []User) error {
	owners := map[string]Actor{}
	for _, u := range users {
		if u.Email == "" {
			continue
		}
		name := ActorOf(u.Tenant, u.Principal)
		if !isValidEmail(u.Email) {
			return errors.New(string(name) + ": email: must be one address, such as ana@example.org")
		}
		if other, taken := owners[u.Email]; taken {
			return errors.New(string(name) + ": email: " + string(other) + " has the same address; an address can identify only one user")
		}
		owners[u.Email] = name
	}
	return nil
}

func isValidEmail(address string) bool {
	local, domain, _ := strings.Cut(address, "@")
	return local != "" && domain != "" && !strings.Contains(domain, "@") && len(address) <= maxEmailBytes &&
		utf8.ValidString(address) && address == NormalizeEmail(address) &&
		!strings.ContainsFunc(address, func(r rune) bool { return !unicode.IsPrint(r) || strings.ContainsRune(` <>,;"`, r) })
}
