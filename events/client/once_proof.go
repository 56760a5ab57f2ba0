package client

import (
	"cmp"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"syscall"
)

// This file decides what a function's error proves (invariant C8).

// A usedProofError wraps the error of one function, so that it proves nothing about enclosing calls.
type usedProofError struct{ error }

func (e usedProofError) Unwrap() error { return e.error }

// multiWrapType is the type of the errors that [fmt.Errorf] returns for several %w verbs.
var multiWrapType = reflect.TypeOf(fmt.Errorf("%w: %w", ErrNothingDone, ErrDeclined))

// claimsNothingDone is stricter than [errors.Is]. Joined errors can stem from separate actions, so each
// of them needs its own proof. Only fmt.Errorf("%w: %w", ErrNothingDone, cause) describes one action.
//
//nolint:errorlint // the function walks the tree of errors itself
func claimsNothingDone(err error) bool {
	isProof := func(err error) bool { return err == ErrNothingDone || err == ErrDeclined }
	switch e := err.(type) {
	case usedProofError, *OnceError:
		return false
	case interface{ Unwrap() []error }:
		parts := e.Unwrap()
		if reflect.TypeOf(err) == multiWrapType && slices.ContainsFunc(parts, isProof) {
			return true
		}
		return len(parts) > 0 && !slices.ContainsFunc(parts, func(part error) bool { return !claimsNothingDone(part) })
	case interface{ Unwrap() error }:
		return claimsNothingDone(e.Unwrap())
	}
	return isProof(err)
}

// findDoubt returns a phrase for the first cause of err that contradicts its claim, or "".
//
//nolint:errorlint // the function walks the tree of errors itself
func findDoubt(err error, isDecline bool, sends *sendWatch) string {
	if sends.canBeConnectFailure(err) {
		return sends.findDoubt(err)
	}
	switch err.(type) {
	case nil, *OnceError, authorityError, payloadError: // not about a request to the service
		return ""
	case *url.Error, *net.OpError:
		if e, ok := err.(*url.Error); ok && e.Op == "parse" {
			return ""
		}
		return "a request that got no response"
	}
	if _, isSMTP := smtpCodeOf(err); isSMTP && sends.hasSentBody() {
		return "a mail's refusal, which proves nothing about the call's HTTP request"
	}
	doubt := describeDoubt(err, isDecline)
	if rpcDoubt := describeRPCDoubt(err, isDecline); rpcDoubt != "" {
		// Connect and Twirp also give a code to a failure to connect, which the loop below judges.
		if isFailure, _ := judgeConnectFailure(err, sends); !isFailure {
			return rpcDoubt
		}
	}
	for _, cause := range causesOf(err) {
		doubt = cmp.Or(doubt, findDoubt(cause, isDecline, sends))
	}
	return doubt
}

// judgeConnectFailure reports whether the root cause of err can be a failure to connect, whatever its
// wrappers are, and returns a phrase as [findDoubt] does. Joined errors count as in [claimsNothingDone].
//
//nolint:errorlint // the function walks the tree of errors itself
func judgeConnectFailure(err error, sends *sendWatch) (isFailure bool, doubt string) {
	switch err.(type) {
	case usedProofError, *OnceError:
		return false, ""
	}
	if sends.canBeConnectFailure(err) {
		return true, sends.findDoubt(err)
	}
	for _, cause := range causesOf(err) {
		switch is, causeDoubt := judgeConnectFailure(cause, sends); {
		case is:
			isFailure, doubt = true, cmp.Or(doubt, causeDoubt)
		case reflect.TypeOf(err) == multiWrapType:
			doubt = cmp.Or(doubt, findDoubt(cause, false, sends))
		default:
			return false, ""
		}
	}
	return isFailure, doubt
}

// lostConnectionErrors includes io.EOF, which net/smtp returns if the server hangs up after the data.
var lostConnectionErrors = []error{io.EOF, io.ErrUnexpectedEOF, net.ErrClosed, syscall.ECONNRESET, syscall.ECONNABORTED, syscall.EPIPE}

func isLostConnection(err error) bool {
	return slices.Contains(lostConnectionErrors, err) || typeName(err) == "textproto.ProtocolError"
}

// decodingErrorTypes has the errors of decoders, whose packages need not be imported. The last two are those of
// protobuf and the AWS SDK.
var decodingErrorTypes = []string{
	"json.SyntaxError", "json.UnmarshalTypeError", "json.SemanticError", "jsontext.SyntacticError", "xml.SyntaxError", "xml.UnmarshalError",
	"flate.CorruptInputError", "http.MaxBytesError", "errors.prefixError", "smithy.DeserializationError",
}

// isUnreadable reports whether err itself can stem from a response that was too large, or could not be decoded.
//
//nolint:errorlint // the caller unwraps
func isUnreadable(err error) bool {
	if err == gzip.ErrHeader || err == gzip.ErrChecksum || slices.Contains(decodingErrorTypes, typeName(err)) {
		return true
	}
	if !reflect.Indirect(reflect.ValueOf(err)).IsValid() {
		return false // the method of a nil pointer may panic
	}
	// Only the text shows this in stripe-go, and behind a gRPC gateway, which answers 429.
	text := err.Error()
	return strings.HasPrefix(text, "Couldn't deserialize JSON") || strings.Contains(text, "message larger than max")
}

// describeDoubt is [findDoubt] without the causes of err.
//
//nolint:errorlint // the caller unwraps
func describeDoubt(err error, isDecline bool) string {
	timeout, canTimeOut := err.(interface{ Timeout() bool })
	switch {
	case canTimeOut && timeout.Timeout():
		return "a timeout"
	case err == context.Canceled:
		return "a cancellation"
	case isLostConnection(err), err == ErrNoAnswer:
		return "a lost connection"
	case isUnreadable(err):
		return "a response that cannot be read"
	}
	if doubt, hasCode := describeCodeDoubt(err, isDecline); hasCode {
		return doubt
	}
	for _, name := range []string{"Code", "Type"} {
		if f := fieldOf(err, name); f.Kind() == reflect.String && slices.Contains([]string{"approval_required", "idempotency_error"}, f.String()) {
			return f.String()
		}
	}
	if status := statusOf(err); status != 0 && !isRejection(status, isDecline) {
		return fmt.Sprint("status ", status)
	}
	return ""
}

// isRejection reports whether an HTTP status shows that the service did not act. A decline must also be final.
//
// A status agrees with the gRPC codes that Google, Connect and Twirp map to it. These 4xx can follow
// the action:
//
//	408       a timeout; Twirp's `canceled` and `deadline_exceeded`
//	409       ALREADY_EXISTS and ABORTED
//	424       the failure of a service behind this one, even its 5xx
//	444, 460  a connection that nginx, or the client of an AWS load balancer, has closed
//	499       CANCELLED
//
// The exception is 429. It is a refusal although RESOURCE_EXHAUSTED is not, because it is how
// services throttle.
func isRejection(status int, isDecline bool) bool {
	switch status {
	case 408, 409, 424, 444, 460, 499: // a timeout, a conflict, a failed dependency or a cancellation
		return false
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests:
		return !isDecline
	}
	return status/100 == 4
}

// statusOf returns the HTTP status in the error of a service's library, or 0. This package imports none
// of those libraries, so it looks for the usual names.
//
//nolint:errorlint // the caller unwraps
func statusOf(err error) int {
	switch e := err.(type) {
	case interface{ HTTPStatusCode() int }:
		return e.HTTPStatusCode()
	case interface{ StatusCode() int }:
		return e.StatusCode()
	}
	for _, name := range []string{"HTTPStatusCode", "StatusCode", "Status"} {
		if f := fieldOf(err, name); f.CanInt() && f.Int() >= 100 && f.Int() < 600 {
			return int(f.Int())
		}
	}
	if f := fieldOf(err, "Code"); f.CanInt() && f.Int() >= 400 && f.Int() < 600 { // a lower one may be an exit code
		return int(f.Int())
	}
	if f := fieldOf(err, "Response"); f.IsValid() && f.CanInterface() {
		if response, _ := f.Interface().(*http.Response); response != nil {
			return response.StatusCode
		}
	}
	return 0
}

// fieldOf returns the named field of a struct or a pointer to one, or the zero Value.
func fieldOf(err error, name string) (field reflect.Value) {
	v := reflect.Indirect(reflect.ValueOf(err))
	if v.Kind() != reflect.Struct {
		return field
	}
	if f, ok := v.Type().FieldByName(name); ok {
		field, _ = v.FieldByIndexErr(f.Index) // a nil embedded pointer has no fields
	}
	return field
}
