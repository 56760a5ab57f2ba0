package client

import (
	"context"
	_ "embed"
	"fmt"
	"net"
	"net/smtp"
	"net/textproto"
	"strings"
	"testing"
	"time"

	"github.com/go-json-experiment/json"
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
	}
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
