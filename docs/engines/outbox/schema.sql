-- This file creates the tables, or upgrades those of an earlier version.
begin;
set local client_min_messages = warning;

create table if not exists outbox (
  -- The application sets these columns. The step is derived from a business ID.
  step      text primary key check (step ~ '^[A-Za-z0-9._:/-]{1,200}$'),
  task      text not null,
  operation text not null,
  payload   jsonb not null,
  send_at   timestamptz, -- the row is not published earlier; null means at once

  -- The relay sets these columns.
  status    text not null default 'new',
  reason    text not null default '',
  effect_id text not null default '',          -- the step's latest attempt
  entry     bigint not null default 0,         -- the log entry that the status reflects
  since     timestamptz,                       -- when the row got its status
  due       timestamptz not null default now() -- when the relay next handles the row
);
alter table outbox add if not exists send_at timestamptz, add if not exists since timestamptz;
create index if not exists outbox_due_idx on outbox (due);
create index if not exists outbox_status_since_idx on outbox (status, since)
  where status in ('queued', 'sending') and due = 'infinity';

-- The only row has the cursor of effect.changes. Relays take turns by locking it.
create table if not exists outbox_cursor (
  only_row boolean primary key default true check (only_row),
  cursor   text not null default ''
);
insert into outbox_cursor select where not exists (select from outbox_cursor);

-- A relay may already have published a row, so an edit would not change what is sent.
create or replace function outbox_refuse_edit() returns trigger language plpgsql as $$
begin
  raise 'the request of step % cannot be edited, because it may have been published', old.step
    using hint = 'Correct the step with effectd submit --replace.';
end $$;
drop trigger if exists refuse_edit on outbox;
create trigger refuse_edit before update of step, task, operation, payload on outbox
  for each row when ((new.step, new.task, new.operation, new.payload) is distinct from
                     (old.step, old.task, old.operation, old.payload))
  execute function outbox_refuse_edit();

-- An ORM writes back every column as it read it. That must not undo what the relay has done since.
create or replace function outbox_refuse_stale() returns trigger language plpgsql as $$
begin
  if (new.status, new.reason, new.effect_id, new.entry) is distinct from
     (old.status, old.reason, old.effect_id, old.entry) then
    raise 'an update of all columns of step % would overwrite its status, which is %', old.step, old.status
      using hint = 'Read the row again, or update only the columns that you change.';
  end if;
  new.since := old.since;
  new.due := old.due;
  return new;
end $$;
drop trigger if exists refuse_stale on outbox;
create trigger refuse_stale before update of step, task, operation, payload on outbox
  for each row execute function outbox_refuse_stale();

drop trigger if exists refuse_move on outbox;
create trigger refuse_move before update of send_at on outbox
  for each row when (old.status <> 'new' and new.send_at is distinct from old.send_at)
  execute function outbox_refuse_edit();

-- A new row is never due before send_at, even for a relay that predates that column.
create or replace function outbox_schedule() returns trigger language plpgsql as $$
begin
  if tg_op = 'UPDATE' and new.send_at is distinct from old.send_at then
    new.due := now();
  end if;
  new.due := greatest(new.due, new.send_at);
  return new;
end $$;
drop trigger if exists schedule on outbox;
create trigger schedule before insert or update on outbox
  for each row when (new.status = 'new') execute function outbox_schedule();

commit;
