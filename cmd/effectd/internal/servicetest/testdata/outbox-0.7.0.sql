create table outbox (
  -- The application sets these columns. The step is derived from a business ID.
  step      text primary key check (step ~ '^[A-Za-z0-9._:/-]{1,200}$'),
  task      text not null,
  operation text not null,
  payload   jsonb not null,

  -- The relay sets these columns.
  status    text not null default 'new',
  reason    text not null default '',
  effect_id text not null default '',          -- the step's latest attempt
  entry     bigint not null default 0,         -- the log entry that the status reflects
  due       timestamptz not null default now() -- when the relay next handles the row
);
create index on outbox (due);

-- The only row has the cursor of effect.changes. Relays take turns by locking it.
create table outbox_cursor (
  only_row boolean primary key default true check (only_row),
  cursor   text not null default ''
);
insert into outbox_cursor default values;

-- A relay may already have published a row, so an edit would not change what is sent.
create function outbox_refuse_edit() returns trigger language plpgsql as $$
begin
  raise 'the request of step % cannot be edited, because it may have been published', old.step
    using hint = 'Correct the step with effectd submit --replace.';
end $$;
create trigger refuse_edit before update of step, task, operation, payload on outbox
  for each row execute function outbox_refuse_edit();
