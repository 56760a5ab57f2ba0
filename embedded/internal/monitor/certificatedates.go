package monitor

import (
	"cmp"
	"crypto/x509"
	"encoding/base64"
	"encoding/json/v2"
	"encoding/pem"
	"slices"
	"strings"
	"time"
)

// ParseServedChain returns the dates of the issuers in the chain that the node serves.
func ParseServedChain(chain [][]byte) []Certificate {
	return slices.DeleteFunc(datesOfChain(Certificate{Kind: ServedChain}, chain), func(c Certificate) bool { return c.Issuer == "" })
}

// ParseChain returns a copy of c with the dates of each certificate in a PEM text.
func ParseChain(c Certificate, text []byte) []Certificate {
	var chain [][]byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			chain = append(chain, block.Bytes)
		}
	}
	return datesOfChain(c, chain)
}

func datesOfChain(c Certificate, chain [][]byte) (all []Certificate) {
	for i, der := range chain {
		parsed, err := x509.ParseCertificate(der)
		if err != nil {
			continue
		}
		c.NotBefore, c.NotAfter = parsed.NotBefore, parsed.NotAfter
		if i > 0 {
			c.Issuer = cmp.Or(parsed.Subject.CommonName, parsed.Subject.String(), parsed.SerialNumber.String())
		}
		all = append(all, c)
	}
	return all
}

// ParseJWTs returns the dates of the JWT that expires first in a credentials file, if any does.
func ParseJWTs(file, text string) (first []Certificate) {
	for line := range strings.Lines(text) {
		parts := strings.Split(line, ".")
		if len(parts) != 3 {
			continue
		}
		var claims struct {
			IssuedAt  int64 `json:"iat"`
			ExpiresAt int64 `json:"exp"`
		}
		payload, err := base64.RawURLEncoding.DecodeString(parts[1])
		if err != nil || json.Unmarshal(payload, &claims) != nil || claims.ExpiresAt == 0 {
			continue
		}
		c := Certificate{Kind: NATSJWT, Source: file, NotBefore: time.Unix(claims.IssuedAt, 0), NotAfter: time.Unix(claims.ExpiresAt, 0)}
		if first == nil || c.NotAfter.Before(first[0].NotAfter) {
			first = []Certificate{c}
		}
	}
	return first
}
