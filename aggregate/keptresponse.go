package aggregate

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// KeptResponse returns the response in the form that may be stored, with secrets removed by
// [operation.Contract.Scrubber]. It returns false if the contract does not store responses for the
// outcome. If the body is truncated, trailing bytes that could be the start of a secret are
// removed.
func KeptResponse(c *operation.Contract, r operation.Response, truncated bool, outcome events.Outcome, in operation.Input) (operation.Response, bool) {
	if c.ResponseLimit(outcome) == 0 {
		return operation.Response{}, false
	}
	kept := c.Scrubber(in, r.Tokens...).Response(r)
	if truncated {
		secrets := slices.Concat(r.Tokens, c.Hold(in.Secret).Values())
		if c.Payload == operation.PayloadProtected {
			secrets = append(secrets, c.Hidden(in.Payload)...)
		}
		kept.Body = trimSecretPrefix(kept.Body, secrets)
	}
	return kept, true
}

const (
	// encodingBytes are the characters that can occur in base64 and in escape sequences.
	encodingBytes = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_%\\&#;\r\n"
	// maxExpansion is the maximum number of bytes that one byte can expand to when it is
	// base64-encoded and then escaped for JSON or XML.
	maxExpansion = 8
)

// trimSecretPrefix removes the bytes at the end of body that could belong to an encoded secret.
func trimSecretPrefix(body []byte, secrets []string) []byte {
	var suspect [256]bool
	for _, b := range []byte(encodingBytes + strings.Join(secrets, "")) {
		suspect[b] = true
	}
	longest := 0
	for _, secret := range secrets {
		longest = max(longest, len(secret))
	}
	end, limit := len(body), max(0, len(body)-longest*maxExpansion)
	for end > limit && suspect[body[end-1]] {
		end--
	}
	return body[:end]
}
