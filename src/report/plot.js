// Building elements, formatting numbers, and drawing plots over time.

// Children that are strings become text nodes, so no name of a queue is ever read as markup.
function fill(node, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith('on')) node[name] = value;
    else node.setAttribute(name, value);
  }
  node.append(...children.flat(3).filter(child => child != null && child !== false));
  return node;
}
const html = (tag, attributes, ...children) => fill(document.createElement(tag), attributes, children);
const svg = (tag, attributes, ...children) => fill(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children);
const tint = colour => `color: var(--${colour})`;
const dot = colour => html('i', {class: 'dot', style: tint(colour)});

// Unknown values are null. The largest of no known values is null too.
const total = values => values.reduce((sum, value) => sum + (value ?? 0), 0);
const largest = values => values.reduce((most, value) => value != null && (most == null || value > most) ? value : most, null);

// Return a function that prints three digits in the largest unit that fits.
function formatter(...units) {
  const unit = value => units.findLast(([size]) => size <= value * 1.0005) ?? units[0];
  const format = value => value == null ? '–' : value === 0 ? '0' : Number((value / unit(value)[0]).toPrecision(3)) + unit(value)[1];
  return Object.assign(format, {unit});
}
const count = formatter([1, ''], [1e3, 'k'], [1e6, 'M'], [1e9, 'G']);
const bytes = formatter([1, ' B'], [2 ** 10, ' kB'], [2 ** 20, ' MB'], [2 ** 30, ' GB'], [2 ** 40, ' TB']);
const duration = formatter([1e-6, ' µs'], [1e-3, ' ms'], [1, ' s'], [60, ' min'], [3600, ' h'], [86400, ' d']);
const exact = value => value == null ? '–' : value.toLocaleString('en');
const clock = (time, withSeconds) => new Date(time).toLocaleTimeString('en-GB', {timeStyle: withSeconds ? 'medium' : 'short'});
const day = time => new Date(time).toLocaleDateString('en-GB', {day: 'numeric', month: 'short'});

// An axis has round ticks, and maps a value to its share of the height.
function linearAxis(values, format) {
  const top = largest(values) || 4;
  const [unit] = format.unit(top);
  const power = unit * 10 ** Math.floor(Math.log10(top / unit / 4));
  const step = power * [1, 2, 5, 10].find(factor => factor * power * 4.001 >= top);
  const steps = Math.ceil(top / step);
  return {ticks: Array.from({length: steps + 1}, (_, i) => i * step), share: value => value / (steps * step)};
}

// Durations range from microseconds to hours, so their axis is logarithmic.
function durationAxis(values) {
  const marks = [1e-5, 1e-4, 1e-3, 0.01, 0.1, 1, 10, 60, 600, 3600, 21600, 86400, 864000, 8640000, 86400000];
  const clamp = value => Math.min(Math.max(value, marks[0]), marks.at(-2));
  const known = values.filter(value => value != null).map(clamp);
  const [least, most] = [Math.min(...known), Math.max(...known)];
  const ticks = marks.slice(marks.findLastIndex(mark => mark <= least), marks.findIndex(mark => mark > most) + 1);
  return {ticks, share: value => Math.log(clamp(value) / ticks[0]) / Math.log(ticks.at(-1) / ticks[0])};
}

// Return at most `room` round local times with their labels.
function timeTicks(from, to, room) {
  const steps = [1, 5, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200].map(step => step * 1000);
  const step = steps.find(size => (to - from) / size <= room) ?? Math.ceil((to - from) / room / 864e5) * 864e5;
  const zone = new Date(to).getTimezoneOffset() * 60000;
  const ticks = [];
  for (let time = Math.ceil((from - zone) / step) * step + zone; time <= to; time += step)
    ticks.push([time, (time - zone) % 864e5 === 0 ? day(time) : clock(time, step < 60000)]);
  return ticks;
}

// Draw a line that breaks at unknown values. If `base` is given, the area down to it is shaded.
function curve({values, colour}, x, y, base) {
  const runs = [[]];
  values.forEach((value, i) => value == null ? runs.push([]) : runs.at(-1).push([x(i).toFixed(1), y(value).toFixed(1)]));
  const path = end => runs.filter(run => run.length).map(run => `M${run.join('L')}${end(run)}`).join('');
  return svg('g', {style: tint(colour)},
    base != null && svg('path', {class: 'area', d: path(run => `V${base}H${run[0][0]}Z`)}),
    svg('path', {class: 'stroke', d: path(() => 'h.1')}));
}

function sparkline(line) {
  const top = largest([...line.values, 50]);   // a few messages must not look like a mountain
  return svg('svg', {width: 140, height: 22, 'aria-hidden': true},
    curve(line, i => 139 * i / Math.max(line.values.length - 1, 1), value => 21 - 20 * value / top, 21));
}

// Draw the lines into a box that has been laid out. Returns a function that moves the cursor to a sample, or hides it.
function drawPlot(box, {title, times, lines, format, logarithmic}, onPoint) {
  const [left, right, top, bottom] = [52, box.clientWidth - 6, 12, box.clientHeight - 22];
  const axis = (logarithmic ? durationAxis : linearAxis)(lines.flatMap(line => line.values), format);
  const x = time => left + (right - left) * (time - times[0]) / (times.at(-1) - times[0]);
  const y = value => bottom - (bottom - top) * axis.share(value);
  const cursor = svg('g', {visibility: 'hidden'},
    svg('line', {class: 'cursor', y1: top, y2: bottom}), svg('text', {y: top - 4, 'text-anchor': 'end'}));

  box.onpointermove = event => onPoint(Math.max(times.findLastIndex(time => x(time) <= event.offsetX + 1), 0));
  box.onpointerleave = () => onPoint(null);
  box.replaceChildren(svg('svg', {width: '100%', viewBox: `0 0 ${box.clientWidth} ${box.clientHeight}`, role: 'img', 'aria-label': title},
    axis.ticks.map(tick => [
      svg('line', {x1: left, x2: right, y1: y(tick), y2: y(tick)}),
      svg('text', {x: left - 8, y: y(tick) + 4, 'text-anchor': 'end'}, format(tick))]),
    timeTicks(times[0], times.at(-1), Math.max((right - left) / 70, 1)).map(([time, label]) =>
      svg('text', {x: x(time), y: bottom + 17, 'text-anchor': 'middle'}, label)),
    lines.map(line => curve(line, i => x(times[i]), y, logarithmic ? null : bottom)).reverse(), cursor));
  return i => {
    fill(cursor, {visibility: i == null ? 'hidden' : 'visible', transform: `translate(${x(times[i ?? 0])})`}, []);
    cursor.lastChild.textContent = clock(times[i ?? 0], true);
  };
}
