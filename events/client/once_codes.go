package client

import (
	"fmt"
	"reflect"
	"regexp"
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

// grpcOwnMessage matches the statuses that grpc-go creates itself, as for a reset stream or a proxy's page.
// Only their text distinguishes them from those of the service.
var grpcOwnMessage = regexp.MustCompile(`stream terminated by RST_STREAM|unexpected HTTP status code|(^|desc = )(transport|grpc): `)

func describeForeignCode(protocol string, code any) string {
	return fmt.Sprintf("the %s code %v, which the service is not known to have sent", protocol, code)
}

// describeCodeDoubt is [describeDoubt] for an error that has a code of gRPC or SMTP.
func describeCodeDoubt(err error, isDecline bool) (doubt string, hasCode bool) {
	// The names are constants here, or else the linker would keep every method of the program.
	if status := callGetter(reflect.ValueOf(err).MethodByName("GRPCStatus")); status.Kind() == reflect.Pointer && !status.IsNil() {
		if code := callGetter(status.MethodByName("Code")); code.CanUint() {
			if message := callGetter(status.MethodByName("Message")); grpcOwnMessage.MatchString(message.String()) {
				return describeForeignCode("gRPC", code.Uint()), true
			}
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
	code := callGetter(reflect.ValueOf(err).MethodByName("Code"))
	switch {
	case code.Kind() == reflect.String && isFromIntermediary(err):
		return describeForeignCode("RPC", code.String())
	case code.Kind() == reflect.String:
		number = twirpCodes[code.String()]
	case code.Kind() == reflect.Uint32 && code.Uint() < 100: // a higher one is a status, or the service's own
		number = int64(code.Uint())
	}
	if number == 0 {
		return ""
	}
	doubt := grpcRefusals.describeDoubt("RPC", number, isDecline)
	if doubt == "" && code.Kind() == reflect.Uint32 && !isFromService(err) {
		return describeForeignCode("RPC", number)
	}
	return doubt
}

// isFromIntermediary reports whether Twirp has derived the code of err from a proxy's HTTP status.
func isFromIntermediary(err error) bool {
	twirp, ok := err.(interface{ Meta(string) string }) //nolint:errorlint // the caller unwraps
	return ok && twirp.Meta("http_error_from_intermediary") != ""
}

// isFromService reports whether Connect has received the code of err. Its client also reports
// invalid_argument for a response that it cannot decode.
func isFromService(err error) bool {
	if e, ok := err.(interface{ IsRemote() bool }); ok { //nolint:errorlint // the caller unwraps
		return e.IsRemote()
	}
	if isWire := fieldOf(err, "wireErr"); isWire.Kind() == reflect.Bool { // version 1 has only a function for this
		return isWire.Bool()
	}
	return reflect.ValueOf(err).MethodByName("GRPCStatus").IsValid() // see [describeCodeDoubt]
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
