
// Written by effectd guard. Add a forbid of your own to restrict its calls further.
@id("guard-allows")
permit (principal == Principal::"main/guard", action == Action::"commit", resource == Operation::"guard-allowed");

@id("guard-requests-approval")
@reason("a person reviews this call")
permit (principal == Principal::"main/guard", action == Action::"request_approval", resource is Operation)
when { resource in [Operation::"guard", Operation::"guard-allowed"] };

@id("guard-needs-approval")
forbid (principal, action == Action::"commit", resource == Operation::"guard");

@id("guard-only")
@reason("only effectd guard requests this operation")
forbid (principal, action in [Action::"commit", Action::"request_approval"], resource is Operation)
when { resource in [Operation::"guard", Operation::"guard-allowed"] }
unless { principal == Principal::"main/guard" };
