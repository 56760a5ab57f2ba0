package client

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// This file reads the codes of gRPC, Connect, Twirp and SMTP, without importing their libraries (invariant C8).

// A refusalCodes lists the codes with which a protocol shows that the service did not act.
type refusalCodes struct{ final, other []int64 }

var (
	// ResourceExhausted and Unimplemented are missing, because a client also reports them for a
	// response that it cannot accept.
	grpcRefusals = refusalCodes{
		final: []int64{3, 5, 9, 11}, // InvalidArgument, NotFound, FailedPrecondition, OutOfRange
		other: []int64{7, 16},       // PermissionDenied, Unauthenticated
	}
	// An error does not show which command was refused. These codes concern a login, a mailbox or a
	// message, whereas general ones such as 421, 451 and 554 might answer the QUIT after a delivery.
	smtpRefusals = refusalCodes{
		final: []int64{550, 551, 552, 553},
		other: []int64{432, 450, 452, 454, 455, 530, 534, 535, 538, 555},
	}
)

func (c refusalCodes) describeDoubt(protocol string, code int64, isDecline bool) string {
	if slices.Contains(c.final, code) || !isDecline && slices.Contains(c.other, code) {
		return ""
	}
	return fmt.Sprintf("the %s code %d", protocol, code)
}

// describeCodeDoubt is [describeDoubt] for an error that has a code of gRPC or SMTP.
func describeCodeDoubt(err error, isDecline bool) (doubt string, hasCode bool) {
	// The names are constants here, or else the linker would keep every method of the program.
	if status := callGetter(reflect.ValueOf(err).MethodByName("GRPCStatus")); status.Kind() == reflect.Pointer && !status.IsNil() {
		if code := callGetter(status.MethodByName("Code")); code.CanUint() {
			return grpcRefusals.describeDoubt("gRPC", int64(code.Uint()), isDecline), true
		}
	}
	if code, isSMTP := smtpCodeOf(err); isSMTP {
		return smtpRefusals.describeDoubt("SMTP", code, isDecline), true
	}
	return "", false
}

// twirpCodes has the gRPC numbers of the names that Twirp uses.
var twirpCodes = map[string]int64{
	"canceled": 1, "unknown": 2, "invalid_argument": 3, "deadline_exceeded": 4, "not_found": 5, "already_exists": 6,
	"permission_denied": 7, "resource_exhausted": 8, "failed_precondition": 9, "aborted": 10, "out_of_range": 11,
	"unimplemented": 12, "internal": 13, "unavailable": 14, "data_loss": 15, "dataloss": 15, "unauthenticated": 16,
}

// describeRPCDoubt is [describeDoubt] for the Code method of Connect and Twirp. Other libraries have
// such a method too, so a code that looks like a refusal must not excuse any other doubt.
func describeRPCDoubt(err error, isDecline bool) string {
	if !reflect.Indirect(reflect.ValueOf(err)).IsValid() {
		return "" // the method of a nil pointer may panic
	}
	var number int64
	switch code := callGetter(reflect.ValueOf(err).MethodByName("Code")); {
	case code.Kind() == reflect.String:
		number = twirpCodes[code.String()]
	case code.Kind() == reflect.Uint32 && code.Uint() < 100: // a higher one is a status, or the service's own
		number = int64(code.Uint())
	}
	if number == 0 {
		return ""
	}
	return grpcRefusals.describeDoubt("RPC", number, isDecline)
}

func smtpCodeOf(err error) (_ int64, isSMTP bool) {
	if name, code := typeName(err), fieldOf(err, "Code"); code.CanInt() && (name == "textproto.Error" || strings.HasSuffix(name, ".SMTPError")) {
		return code.Int(), true
	}
	return 0, false
}

// callGetter returns the only result of a method without parameters, or else the zero Value.
func callGetter(method reflect.Value) reflect.Value {
	if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
		return reflect.Value{}
	}
	return method.Call(nil)[0]
}
