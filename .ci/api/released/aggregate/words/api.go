package words

import (
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	time "time"
)

const AfterFailingSends = "the service may already have recovered, but this report remains until a send succeeds or an hour has passed since the last send; once the service is working, use effectd submit --retry for the steps that ended as no_effect, and resolve the unknown effects with effectd reconcile --all"

func Amounts(a events.Amounts) string               { panic(0) }
func ApproxDuration(d time.Duration) string         { panic(0) }
func Attempt(a *wire.Attempt, result string) string { panic(0) }
func Charged(x *wire.Effect) events.Amounts         { panic(0) }
func CheckCorrection(x *wire.Effect, r wire.CorrectRequest) (isRepeat bool, refusal *wire.Error) {
	panic(0)
}
func Contradiction(c *events.Contradicted) string                       { panic(0) }
func Count[N int | int64 | uint64](n N, one string, many string) string { panic(0) }

type Currency struct {
	Code     string
	Exponent int
}

func Differences(all ...events.Contradicted) (names []string) { panic(0) }
func Duration(d time.Duration) string                         { panic(0) }

const DuringHold = "one effect at a time is sent to test the service, and the others follow as soon as it works"

func Event(ev *events.Event) string      { panic(0) }
func Evidence(e *events.Evidence) string { panic(0) }

type Field struct {
	Label  string
	Value  string
	IsJSON bool
}

func Fields(document events.Raw) []Field { panic(0) }

type Forecast struct {
	Before         events.Amounts
	After          events.Amounts
	Key            string
	NeedsSignature bool
	Caution        string
}

func (Forecast) OverrunWarnings(x *wire.Effect, unitsFor func(events.Unit) Units) (all []string) {
	panic(0)
}
func (Forecast) ChargesFailureInFull(r wire.SettleRequest) bool                        { panic(0) }
func (Forecast) InFormat(format int) Forecast                                          { panic(0) }
func ForecastCorrectRequest(x *wire.Effect, r wire.CorrectRequest) Forecast            { panic(0) }
func ForecastCorrection(x *wire.Effect, cost events.Amounts, releaseKey bool) Forecast { panic(0) }
func ForecastSettlement(x *wire.Effect, outcome events.Outcome, stated events.Amounts) Forecast {
	panic(0)
}
func Guarantees(all []events.Guarantee) string           { panic(0) }
func InferredUnit(code string) events.Unit               { panic(0) }
func IsFree(cost events.Amounts) bool                    { panic(0) }
func IsSameCost(a events.Amounts, b events.Amounts) bool { panic(0) }

const KeylessWarning = "another step may have done the same work, so check before you request it again"

func LiftedBy(group string, approvals int) string                                { panic(0) }
func LimitWindow(l events.TaskLimit) string                                      { panic(0) }
func Lookalikes(text string) (all []string)                                      { panic(0) }
func NewToolCall(exposed events.Raw, isGuarded bool) *ToolCall                   { panic(0) }
func NewUnits(declared map[events.Unit]wire.Currency) Units                      { panic(0) }
func NotDone(x *wire.Effect) string                                              { panic(0) }
func Number(n int64) string                                                      { panic(0) }
func OwnLines(task events.TaskID, lines []events.ReservationLine) events.Amounts { panic(0) }
func ParseWindow(text string) (events.Window, error)                             { panic(0) }
func Restriction(operations []events.OperationName) string                       { panic(0) }
func ShellWord(value string) string                                              { panic(0) }
func State(x *wire.Effect) string                                                { panic(0) }

type TextBlock struct {
	Label string
	Lines []TextLine
}

type TextLine struct {
	Mark string
	Text string
}

type ToolCall struct {
	Place          []Field
	Fields         []Field
	Blocks         []TextBlock
	LacksArguments bool
}

func (*ToolCall) Summary() string { panic(0) }
func (*ToolCall) Text() string    { panic(0) }

type Units map[events.Unit]Currency

func (Units) Event(ev *events.Event) string                                    { panic(0) }
func (Units) Restate(field string, message string) string                      { panic(0) }
func (Units) Parse(unit events.Unit, text string) (int64, error)               { panic(0) }
func (Units) ParseWithUnit(text string) (events.Unit, int64, error)            { panic(0) }
func (Units) Including(used ...events.Unit) Units                              { panic(0) }
func (Units) UnitOf(code string) (events.Unit, error)                          { panic(0) }
func (Units) Refusal(field string, message string, s *events.Shortfall) string { panic(0) }
func (Units) AdmitError(e *wire.AdmitError) string                             { panic(0) }
func (Units) ApprovalReason(p *wire.Pending) string                            { panic(0) }
func (Units) Currency(unit events.Unit) (Currency, bool)                       { panic(0) }
func (Units) Format(unit events.Unit, n int64) string                          { panic(0) }
func (Units) Decimal(unit events.Unit, n int64) string                         { panic(0) }
func (Units) FormatAll(a events.Amounts) string                                { panic(0) }
func (Units) FormatCost(a events.Amounts) string                               { panic(0) }
func (Units) FormatChange(unit events.Unit, before int64, after int64) string  { panic(0) }
func (Units) FormatLimit(l events.TaskLimit) string                            { panic(0) }
func (Units) WindowWarning(l events.TaskLimit) string                          { panic(0) }
func UnitsOf(r *wire.Report) Units                                             { panic(0) }
