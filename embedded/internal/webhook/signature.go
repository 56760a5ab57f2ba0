package webhook

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
)

// timestampTolerance is the largest accepted difference between a signed timestamp and the node's
// clock.
const timestampTolerance = 5 * time.Minute

var (
	errBadSignature        = errors.New("the signature is missing or does not match the body")
	errTimestampOutOfRange = errors.New("the signed timestamp differs from this node's clock by more than 5 minutes")
)

// verify returns nil if the request was signed with one of the keys.
func verify(s operation.WebhookSignature, keys [][]byte, h http.Header, body []byte, now time.Time) error {
	// `signed` is the text that precedes the body in the signed message
	var timestamp, signed string
	var signatures []string
	decode := hex.DecodeString
	switch s.Scheme {
	case operation.SchemeStripe:
		for member := range strings.SplitSeq(h.Get("Stripe-Signature"), ",") {
			switch name, value, _ := strings.Cut(strings.TrimSpace(member), "="); name {
			case "t":
				timestamp = value
			case "v1":
				signatures = append(signatures, value)
			}
		}
		signed = timestamp + "."
	case operation.SchemeStandard:
		// Svix, on which Standard Webhooks is based, sends the same values under different header
		// names.
		header := func(name string) string { return cmp.Or(h.Get("Webhook-"+name), h.Get("Svix-"+name)) }
		for _, member := range strings.Fields(header("Signature")) {
			if value, ok := strings.CutPrefix(member, "v1,"); ok {
				signatures = append(signatures, value)
			}
		}
		timestamp, decode = header("Timestamp"), base64.StdEncoding.DecodeString
		signed = header("Id") + "." + timestamp + "."
	default:
		if value, ok := strings.CutPrefix(h.Get(s.Header), s.Prefix); ok {
			signatures = []string{value}
		}
		if s.Encoding == "base64" {
			decode = base64.StdEncoding.DecodeString
		}
	}
	if !slices.ContainsFunc(keys, func(key []byte) bool {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(signed))
		mac.Write(body)
		want := mac.Sum(nil)
		return slices.ContainsFunc(signatures, func(signature string) bool {
			got, err := decode(signature)
			return err == nil && hmac.Equal(got, want)
		})
	}) {
		return errBadSignature
	}
	if s.Scheme == operation.SchemeHMAC { // This scheme does not sign a timestamp.
		return nil
	}
	seconds, err := strconv.ParseInt(timestamp, 10, 64)
	if err != nil || seconds < now.Add(-timestampTolerance).Unix() || seconds > now.Add(timestampTolerance).Unix() {
		return errTimestampOutOfRange
	}
	return nil
}
