// Starts the page.
import '@mantine/core/styles.css';
import 'uplot/dist/uPlot.min.css';
import './style.css';
import { createTheme, MantineProvider } from '@mantine/core';
import { QueryClient, QueryClientProvider } from '@tanstack/react-query';
import { createRoot } from 'react-dom/client';
import { Route, Router, Switch } from 'wouter';
import { DialogHost } from './ActionDialog';
import { takeTokenFromAddress } from './api';
import { Failures } from './Failures';
import { Find } from './Find';
import { Finished } from './Finished';
import { Flows } from './Flows';
import { Frame } from './Frame';
import { LongJobs } from './LongJobs';
import { Message } from './Message';
import { Messages } from './Messages';
import { Options } from './Options';
import { Overview } from './Overview';
import { Queues } from './Queues';
import { BASE } from './routes';
import { Search } from './Search';
import { Server } from './Server';
import { Work } from './Work';
import { Workers } from './Workers';

const theme = createTheme({
  primaryColor: 'indigo',
  primaryShade: 7,
  defaultRadius: 'md',
  fontFamily: 'Inter, system-ui, sans-serif',
  headings: { fontWeight: '600' },
  respectReducedMotion: true,
  components: { Badge: { defaultProps: { variant: 'light', radius: 'sm', tt: 'none', fw: 600 } } },
});

// The console may well be reachable while the browser counts as offline.
const client = new QueryClient({ defaultOptions: { queries: { retry: false, networkMode: 'always', staleTime: 1000 }, mutations: { networkMode: 'always' } } });

takeTokenFromAddress();
createRoot(document.getElementById('console') ?? document.body).render(
  <MantineProvider theme={theme} defaultColorScheme="auto">
    <QueryClientProvider client={client}>
      <Router base={BASE}>
        <DialogHost>
          <Frame>
            <Switch>
              <Route path="/queue" component={Overview} />
              <Route path="/messages" component={Messages} />
              <Route path="/message" component={Message} />
              <Route path="/options" component={Options} />
              <Route path="/finished" component={Finished} />
              <Route path="/failures" component={Failures} />
              <Route path="/workers" component={Workers} />
              <Route path="/handlers" component={Work} />
              <Route path="/long-jobs" component={LongJobs} />
              <Route path="/flows" component={Flows} />
              <Route path="/find" component={Find} />
              <Route path="/search" component={Search} />
              <Route path="/server" component={Server} />
              <Route component={Queues} />
            </Switch>
          </Frame>
        </DialogHost>
      </Router>
    </QueryClientProvider>
  </MantineProvider>,
);
