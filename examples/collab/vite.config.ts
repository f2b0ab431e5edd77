/** Serves the page, and the backend's two routes under /api. */

import { defineConfig, type PreviewServer, type ViteDevServer } from 'vite'
import { backend } from './server/backend.ts'

async function addBackend({ middlewares }: ViteDevServer | PreviewServer): Promise<void> {
  middlewares.use('/api', await backend(process.env.VITE_ORBIT_URLS ?? 'http://127.0.0.1:7479'))
}

const address = { host: '127.0.0.1', port: 5173, strictPort: true }

export default defineConfig({
  server: address,
  preview: address,
  plugins: [{ name: 'backend', configureServer: addBackend, configurePreviewServer: addBackend }],
})
