// Decides who gets an answer. The token travels in a header, so a browser never adds it to the request of another site.
import { createHash, timingSafeEqual } from 'node:crypto';
import type { MiddlewareHandler } from 'hono';
import { Trouble } from './problem';

export interface Access {
  token: string;
  /** The address that the server listens on, as it stands in a URL. */
  host: string;
  /** The address under which a proxy offers the console. */
  publicUrl?: URL;
  /** The header in which that proxy names the user. */
  userHeader?: string;
}

const LOOPBACK = ['localhost', '127.0.0.1', '[::1]'];

const digest = (text: string): Buffer => createHash('sha256').update(text).digest();

export function guard({ token, host, publicUrl }: Access): MiddlewareHandler {
  // A site can point its own name at this machine, and its scripts would then count as ours. The port may differ behind a tunnel.
  const names = [...LOOPBACK, host.toLowerCase(), publicUrl?.hostname];

  return async (c, next) => {
    const asked = (c.req.header('Host') ?? '').toLowerCase();
    if (!names.includes(asked.replace(/:\d+$/, ''))) {
      throw new Trouble({ kind: 'refused', title: 'The console does not answer under this host name', hint: 'Behind a proxy, start it with --public-url.' });
    }

    const [origin, site] = [c.req.header('Origin'), c.req.header('Sec-Fetch-Site')];
    const foreign = (origin !== undefined && origin !== `http://${asked}` && origin !== publicUrl?.origin) || site === 'cross-site' || site === 'same-site';
    const api = c.req.path.startsWith('/api/');

    // A link from elsewhere may open the page, which holds no data and does nothing by itself.
    const link = !api && c.req.method === 'GET' && c.req.header('Sec-Fetch-Dest') === 'document';
    if (foreign && !link) throw new Trouble({ kind: 'refused', title: 'The console does not answer other sites', hint: 'Behind a proxy, start it with --public-url.' });

    if (api && !timingSafeEqual(digest(c.req.header('X-Qlog-Token') ?? ''), digest(token))) {
      throw new Trouble({ kind: 'token', title: 'The token is missing or wrong', hint: 'Open the address that qlog-console printed when it started, or enter its token.' });
    }
    await next();
  };
}
