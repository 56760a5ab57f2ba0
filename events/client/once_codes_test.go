package client

import (
	"context"
	_ "embed"
	"encoding/json/v2"
	"fmt"
	"net"
	"net/http"
	"net/smtp"
	"net/textproto"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/effectd/effectd/events"
)

//go:embed testdata/cases/once_codes.json
var onceCodeCases []byte

func listenOnLoopback(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// callGRPC returns the error of a call to a new server.
func callGRPC(ctx context.Context, t *testing.T, handle func(*grpc.Server, grpc.ServerStream) error) error {
	l := listenOnLoopback(t)
	var server *grpc.Server
	server = grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error { return handle(server, s) }))
	go server.Serve(l)
	defer server.Stop()
	conn, err := grpc.NewClient("passthrough:///"+l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return conn.Invoke(ctx, "/Bank/Pay", wrapperspb.String(""), wrapperspb.String(""), grpc.MaxCallRecvMsgSize(10))
}

// sendMail returns the error of a mail to a server that gives the reply at a stage, or hangs up for 0.
func sendMail(t *testing.T, at string, reply int) error {
	l := listenOnLoopback(t)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		text := textproto.NewConn(conn)
		for _, stage := range [][2]string{{"greeting", "220 hello"}, {"", "250-hello\r\n250 AUTH PLAIN"}, {"login", "235 ok"}, {"sender", "250 ok"},
			{"recipients", "250 ok"}, {"", "354 go on"}, {"data", "250 queued"}, {"quit", "221 bye"}} {
			if stage[0] == at {
				break
			}
			text.PrintfLine("%s", stage[1])
			if strings.HasPrefix(stage[1], "354") {
				text.ReadDotBytes()
			} else {
				text.ReadLine()
			}
		}
		if reply != 0 {
			text.PrintfLine("%d no", reply)
		}
	}()
	return smtp.SendMail(l.Addr().String(), smtp.PlainAuth("", "user", "password", "127.0.0.1"), "a@shop.test", []string{"b@shop.test"}, []byte("hello"))
}

// Invariant C8.
//
// A case of once_codes.json has `listed` and `outcome`, as for a [describedError]. Its error has the
// shape that the language's library for the protocol gives it, and may be the cause of the listed
// error. A runner skips a protocol that its library does not read. The other members are:
//
//   - `grpc`: the call ends with this status code. The case's `name` ends with the code's name, for
//     libraries such as Twirp.
//   - `smtp`: the server sends the code `reply` `at` the `greeting`, the `login`, the `sender`, all
//     `recipients`, the end of the `data`, or `quit`. For 0, it closes the connection.
//   - `needs_stage`: the outcome is `unknown` if the error does not show which command was refused,
//     as in Go.
//   - `curl`: the transfer ends with this error number.
func TestOnceSharedCodeCases(t *testing.T) {
	var table struct {
		Cases []struct {
			Name, Listed string
			GRPC         uint32
			SMTP         struct {
				At    string
				Reply int
			}
			NeedsStage bool
			Outcome    events.Outcome
		}
	}
	if err := json.Unmarshal(onceCodeCases, &table, json.MatchCaseInsensitiveNames(true)); err != nil {
		t.Fatal(err)
	}
	for _, c := range table.Cases {
		var err error
		switch {
		case c.GRPC != 0:
			err = callGRPC(t.Context(), t, func(*grpc.Server, grpc.ServerStream) error { return status.Error(codes.Code(c.GRPC), "no") })
		case c.SMTP.At != "":
			err = sendMail(t, c.SMTP.At, c.SMTP.Reply)
		default:
			continue
		}
		if c.NeedsStage {
			c.Outcome = "unknown"
		}
		wantOutcomeOf(t, c.Name, fmt.Errorf("%w: %w", listedErrors[c.Listed], err), c.Outcome)
		if c.GRPC == 0 {
			continue
		}
		_, name, _ := strings.Cut(c.Name, "gRPC ")
		for library, err := range map[string]error{
			"Connect": &connectError{codedError[connectCode]{code: connectCode(c.GRPC)}, true},
			"Twirp":   &codedError[twirpCode]{code: twirpCode(strings.Replace(strings.ToLower(name), "cancelled", "canceled", 1))},
		} {
			t.Run(c.Name+" from "+library, func(t *testing.T) {
				wantOutcomeOfCallAndJob(t, c.Outcome, func(context.Context) error { return fmt.Errorf("%w: %w", listedErrors[c.Listed], err) })
			})
		}
	}
}

type (
	connectCode uint32
	twirpCode   string
)

// A codedError has the methods of the errors of connect-go and Twirp.
type codedError[T any] struct {
	code       T
	cause      error
	StatusCode int
}

func (e *codedError[T]) Error() string { return "no" }
func (e *codedError[T]) Code() T       { return e.code }
func (e *codedError[T]) Unwrap() error { return e.cause }

// Invariant C8.
func TestCodeMethodOnlyAddsDoubt(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		want events.Outcome
	}{
		"a refusal's number with status 500": {&codedError[uint32]{code: 3, StatusCode: 500}, "unknown"},
		"a refusal's name with status 500":   {&codedError[string]{code: "not_found", StatusCode: 500}, "unknown"},
		"a refusal around a cancellation":    {&codedError[string]{code: "not_found", cause: context.Canceled}, "unknown"},
		"an RPC code with status 429":        {&codedError[string]{code: "resource_exhausted", StatusCode: 429}, "unknown"},
		"status 429 alone":                   {&codedError[string]{StatusCode: 429}, "no_effect"},
		"the service's own name":             {&codedError[string]{code: "card_declined"}, "no_effect"},
		"the service's own number":           {&codedError[uint32]{code: 1062}, "no_effect"},
		"an exit code":                       {&codedError[int]{code: 1}, "no_effect"},
	} {
		wantOutcomeOf(t, name, fmt.Errorf("%w: %w", ErrNothingDone, c.err), c.want)
	}
}

// Invariant C8.
func TestRPCCodeOfAnObservedFailureToConnect(t *testing.T) {
	l := listenOnLoopback(t)
	l.Close()
	wantOutcomeOfCallAndJob(t, "no_effect", func(ctx context.Context) error {
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+l.Addr().String(), nil)
		response, err := new(http.Transport).RoundTrip(request)
		if err == nil {
			return response.Body.Close()
		}
		return fmt.Errorf("%w: %w", ErrNothingDone, &codedError[connectCode]{code: connectCode(codes.Unavailable), cause: err})
	})
}

// Invariant C8.
func TestLostResponsesOfGRPCAndSMTPProveNothing(t *testing.T) {
	hang := func(_ *grpc.Server, s grpc.ServerStream) error { <-s.Context().Done(); return s.Context().Err() }
	brief, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	for name, err := range map[string]error{
		"deadline":           callGRPC(brief, t, hang),
		"server dies":        callGRPC(t.Context(), t, func(server *grpc.Server, s grpc.ServerStream) error { go server.Stop(); return hang(server, s) }),
		"response too large": callGRPC(t.Context(), t, func(_ *grpc.Server, s grpc.ServerStream) error { return s.SendMsg(wrapperspb.String("a long receipt")) }),
		"QUIT refused":       sendMail(t, "quit", 421),
		"hangs up":           sendMail(t, "data", 0),
		"garbled reply":      sendMail(t, "data", 2),
	} {
		err = fmt.Errorf("%w: %w", ErrNothingDone, err)
		wantOutcomeOf(t, name, err, "unknown")
		if reply := runJob(t.Context(), Job{}, func(context.Context, Job) (any, error) { return nil, err }); reply.Status != nil {
			t.Errorf("%s: the job's status = %d, want none", name, *reply.Status)
		}
	}
}
