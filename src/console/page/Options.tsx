// The options of a queue. Several changes are saved in one transaction.
import { Alert, Button, Group, NativeSelect, SimpleGrid, Text, TextInput } from '@mantine/core';
import type { ReactElement, ReactNode } from 'react';
import type { Queue } from '../common/answers';
import { OPTIONS, removesMessages } from '../common/options';
import type { Option } from '../common/options';
import { ActionDialog, useDialog } from './ActionDialog';
import { plural, readable } from './format';
import { Grid, Name, Panel } from './parts';
import { QueueFrame } from './QueueFrame';
import { useUnsaved } from './unsaved';

export function Field({ option, value, onChange }: { option: Option; value: string; onChange?: (value: string) => void }): ReactElement {
  const { name, meaning, standard, choices } = option;
  const common = { 'size': 'xs', 'aria-label': name, value, 'onChange': (event: { target: { value: string } }) => onChange?.(event.target.value) };
  return (
    <div className="option">
      <div><Text size="sm" fw={600} className="mono">{name}</Text><Text size="xs" c="dimmed">{meaning}</Text></div>
      {!onChange ? <Text size="sm" ta="right" fw={value ? 600 : undefined} c={value ? undefined : 'dimmed'}>{value || standard}</Text>
        : choices ? <NativeSelect {...common} className={value ? undefined : 'standard'} data={[{ label: standard, value: '' }, ...choices.filter((each) => each !== standard || each === value)]} />
          : <TextInput {...common} leftSection={value ? null : <span className="standard">{standard}</span>} leftSectionPointerEvents="none" />}
    </div>
  );
}

/** The values as the server has understood them, which need not be as they were typed. */
function Understood({ names, before, after }: { names: string[]; before: Queue['options']; after: Queue['options'] }): ReactElement {
  const valueIn = (options: Queue['options'], name: string): string => readable(name, options[name] ?? 'the default');
  return (
    <Grid rows={names} columns={[
      { title: 'Option', is: ['main'], cell: (name) => <span className="mono">{name}</span> },
      { title: 'Now', cell: (name) => valueIn(before, name) },
      { title: 'Will be', cell: (name) => <b>{valueIn(after, name)}</b> },
    ]} />
  );
}

/** Names the groups that have their own value of any of these options, and so do not follow the queue. */
function Overrides({ queue: { groups }, names }: { queue: Queue; names: string[] }): ReactNode {
  return groups.flatMap(({ consumer_group, own_options }) => names.filter((name) => name in own_options).map((name) => (
    <Text key={JSON.stringify([consumer_group, name])} size="xs" mt={4} role="note">
      The group <b><Name name={consumer_group} /></b> keeps its own <span className="mono">{name}</span> of {readable(name, own_options[name])}.
    </Text>
  )));
}

function Form({ queue }: { queue: Queue }): ReactElement {
  const open = useDialog();
  const { edits, setEdits, changes } = useUnsaved(queue);
  const removes = changes.some(removesMessages);

  const save = (): void => open(
    <ActionDialog title="Change options" action={{ kind: 'options', queue: queue.queue, changes }} danger={removes} onDone={() => setEdits({})}
      verb={() => `Change ${plural(changes.length, 'option')}`} done={() => 'The options were changed.'}
      effect={(n, { options = {} }) => (
        <>
          <Understood names={changes.map(({ name }) => name)} before={queue.options} after={options} />
          <Overrides queue={queue} names={changes.map(({ name }) => name)} />
          {removes && <Alert color="red" mt="sm">Retention removes messages whether or not they were read. Up to <b>{plural(n, 'unfinished message')}</b> may go at once.</Alert>}
        </>
      )} />,
  );

  return (
    <form onSubmit={(event) => {
      event.preventDefault();
      if (changes.length > 0) save();
    }}>
      <SimpleGrid cols={{ base: 1, md: 2 }}>
        {Object.entries(OPTIONS).map(([title, options]) => (
          <Panel key={title} title={title}>
            {options.filter(({ name }) => name !== 'history' || queue.has_history).map((option) => (
              <Field key={option.name} option={option} value={edits[option.name] ?? readable(option.name, queue.options[option.name])}
                onChange={queue.may.manage && !option.fixed ? (value) => setEdits({ ...edits, [option.name]: value }) : undefined} />
            ))}
            <Overrides queue={queue} names={options.map(({ name }) => name)} />
          </Panel>
        ))}
      </SimpleGrid>
      <Group justify="space-between" gap="xs" className={changes.length > 0 ? 'saves unsaved' : 'saves'}>
        <Text size="xs" c="dimmed">Grey values are defaults.{queue.may.manage && ' Empty a field to get its default back.'}</Text>
        {queue.may.manage && (
          <Group gap="xs">
            <Button variant="default" disabled={changes.length === 0} onClick={() => setEdits({})}>Discard</Button>
            <Button type="submit" disabled={changes.length === 0}>Save</Button>
          </Group>
        )}
      </Group>
    </form>
  );
}

export function Options(): ReactElement {
  return <QueueFrame tab="Options">{(queue) => <Form queue={queue} />}</QueueFrame>;
}
