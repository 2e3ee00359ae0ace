// Plots over time, drawn by uPlot.
import { useComputedColorScheme } from '@mantine/core';
import { useElementSize } from '@mantine/hooks';
import { useEffect, useMemo, useRef } from 'react';
import type { ReactElement } from 'react';
import uPlot from 'uplot';
import type { Sample } from '../common/answers';
import { useIsStandby } from './api';
import { bytes, duration, local } from './format';
import { Panel } from './parts';

const HEIGHT = 170;

export interface Chart<Figure extends string> {
  title: string;
  note: string;
  format: (value: number | null | undefined) => string;
  lines: { figure: Figure; label: string; colour: string }[];
  /** A sample in which this figure is 1 gets a grey band, and the legend has the figure's name. */
  mark?: Figure;
  /** Its times need a date. */
  spansDays?: boolean;
}

/** The distances between lines of the grid that are round in these units. */
const STEPS = new Map([
  [duration, [0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 7200, 21600]
    .concat([1, 2, 5, 10, 50, 500, 5000].map((days) => 86400 * days))],
  [bytes, [0.25, ...Array.from({ length: 60 }, (_, i) => 2 ** i)]],
]);

const css = (name: string): string => getComputedStyle(document.documentElement).getPropertyValue(name);
const tint = (colour: string): string => css(`--mantine-color-${colour}-6`);
const fromZero: uPlot.Range.Function = (_, __, max) => [0, max > 0 ? 1.08 * max : 1];

/** A value between two gaps has no line, so it gets a dot. */
const LONE_POINTS: uPlot.Series.Points = {
  show: false,
  size: 4,
  filter: (plot, series) => Array.from(plot.data[series] ?? []).flatMap((value, i, all) => (value != null && all[i - 1] == null && all[i + 1] == null ? i : [])),
};

/** The plot is made anew only if its options change, so that new data leaves the cursor and the hidden lines alone. */
function Canvas({ options, data, width, height, label }: {
  options: Partial<uPlot.Options>; data: uPlot.AlignedData; width: number; height: number; label: string;
}): ReactElement {
  const box = useRef<HTMLDivElement>(null);
  const scheme = useComputedColorScheme();
  const plot = useRef<uPlot>(undefined);

  useEffect(() => {
    if (!box.current || width === 0) return undefined;
    const made = plot.current = new uPlot({ series: [], ...options, width, height }, undefined, box.current);
    return () => {
      plot.current = undefined;
      made.destroy();
    };
  }, [options, width, height, scheme]);
  useEffect(() => plot.current?.setData(data), [data, options, width, height, scheme]);
  return <div ref={box} role="img" aria-label={label} className="plot" style={{ minHeight: height }} />;
}

/** A tick at midnight stands for its day. */
function tickText(at: number, step: number, spansDays: boolean): string {
  const time = local(1000 * at);
  return spansDays && time.endsWith('00:00:00') ? time.slice(5, 10) : time.slice(11, step < 60 ? 19 : 16);
}

const bandsOf = (label: string): uPlot.Series => ({
  label, scale: 'mark', width: 0, points: { show: false }, paths: uPlot.paths.bars?.({ size: [1, Infinity] }), stroke: () => tint('gray'), fill: () => `${tint('gray')}40`,
  class: 'band', value: (plot, value, series, i) => ((i === null ? plot.data[series]?.at(-1) : value) ? 'yes' : 'no'),
});

function optionsOf<Figure extends string>({ lines, format, mark, spansDays = false }: Chart<Figure>): Partial<uPlot.Options> {
  const axis = { stroke: () => css('--mantine-color-dimmed'), font: '11px system-ui', ticks: { show: false } };
  return {
    padding: [8, 24, 0, 0],
    cursor: { y: false, drag: { x: false }, sync: { key: 'time' } },
    scales: { y: { range: fromZero }, mark: { range: [0, 1] } },
    axes: [
      { ...axis, size: 26, space: 72, grid: { show: false }, values: (_, ticks, __, ___, step) => ticks.map((at) => tickText(at, step, spansDays)) },
      { ...axis, size: 56, ...STEPS.has(format) && { incrs: STEPS.get(format) }, grid: { stroke: () => css('--line'), width: 1 }, values: (_, ticks) => ticks.map(format) },
    ],

    // Without a cursor, the legend has the newest values.
    series: [
      { label: 'at', class: 'moment', value: (plot, at, _, i) => local(1000 * (i === null ? plot.data[0].at(-1) ?? 0 : at)).slice(...spansDays ? [5, 16] : [11]) },
      ...lines.map(({ label, colour }, n): uPlot.Series => ({
        label, width: 1.5, points: LONE_POINTS, stroke: () => tint(colour), fill: n === 0 ? () => `${tint(colour)}1c` : undefined,
        value: (plot, value, series, i) => format(i === null ? plot.data[series]?.at(-1) : value),
      })),
      ...mark ? [bandsOf(mark)] : [],
    ],
  };
}

export function Plot<Figure extends string>({ chart, samples }: { chart: Chart<Figure>; samples: Sample<Figure>[] }): ReactElement {
  const { ref, width } = useElementSize<HTMLDivElement>();
  const options = useMemo(() => optionsOf(chart), [chart]);
  const data = useMemo<uPlot.AlignedData>(() => {
    const figures = [...chart.lines.map(({ figure }) => figure), ...chart.mark ? [chart.mark] : []];
    return [samples.map((sample) => sample.at), ...figures.map((figure) => samples.map((sample) => sample[figure]))];
  }, [chart, samples]);
  const known = samples.some((sample) => chart.lines.some(({ figure }) => sample[figure] !== null));
  const tooFew = useIsStandby() ? 'A standby records no history' : 'Not enough history yet';
  const blank = samples.length < 2 ? tooFew : !known && 'Nothing was recorded in this period';
  return (
    <Panel title={chart.title} note={chart.note}>
      <div ref={ref}>
        {blank ? <div className="blank faint">{blank}</div> : <Canvas options={options} data={data} width={width} height={HEIGHT} label={`Plot: ${chart.title}`} />}
      </div>
    </Panel>
  );
}

const SMALL: Partial<uPlot.Options> = {
  padding: [2, 0, 1, 0],
  cursor: { show: false },
  legend: { show: false },
  axes: [{ show: false }, { show: false }],
  scales: { x: { time: false }, y: { range: fromZero } },
  series: [{}, { width: 1.25, points: LONE_POINTS, stroke: () => tint('indigo'), fill: () => `${tint('indigo')}24` }],
};

export function SmallPlot({ values }: { values: (number | null)[] }): ReactElement {
  const data = useMemo<uPlot.AlignedData>(() => [values.map((_, i) => i), values], [values]);
  const label = `Depth from ${values[0] ?? 'unknown'} to ${values.at(-1) ?? 'unknown'}`;
  return <Canvas options={SMALL} data={data} width={160} height={26} label={label} />;
}
